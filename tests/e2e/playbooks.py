"""Runs the Ansible collection against a cluster on this machine."""

import json
import os
import shutil
import subprocess

import pytest

from tests.e2e.cluster import BIN, ROOT

SERVE = {"include_role": {"name": "shoal.fleet.model"}}


class Desk:
    """An operator's folder, with the inventory and the collection."""

    def __init__(self, folder, inventory="[coordinators]\nh1\n[workers]\nh1\n"):
        self.folder, self.models = folder, folder / "models"
        self.playbook = shutil.which("ansible-playbook", path=f"{ROOT}/.venv/bin:{os.environ['PATH']}")
        if not self.playbook:
            pytest.skip("there is no ansible-playbook")
        (folder / "ansible_collections/shoal").mkdir(parents=True)
        (folder / "ansible_collections/shoal/fleet").symlink_to(ROOT / "ansible")
        (folder / "inventory.ini").write_text(inventory)
        self.defaults = {}  # of modules

    def play(self, *tasks, fails=False, **settings):
        plays = [{"hosts": "coordinators" if task is SERVE else "all", "connection": "local", "gather_facts": False,
                  "module_defaults": self.defaults, "tasks": [task]} for task in tasks]
        (self.folder / "play.yml").write_text(json.dumps(plays))
        settings = {"ansible_python_interpreter": "{{ ansible_playbook_python }}", "model_folder": str(self.models), **settings}
        environment = {"ANSIBLE_HOME": str(self.folder / "home"), "ANSIBLE_REMOTE_TMP": str(self.folder / "home"),
                       "ANSIBLE_COLLECTIONS_PATH": str(self.folder), "ANSIBLE_PIPELINING": "1",
                       "PATH": f"{self.folder}/bin:{BIN}:{os.environ['PATH']}", "SHOAL_DIR": str(self.folder / "cluster")}
        done = subprocess.run([self.playbook, "-i", "inventory.ini", "play.yml", "-e", json.dumps(settings)], cwd=self.folder,
                              env={**os.environ, **environment}, text=True, check=False, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert (done.returncode != 0) == fails, done.stdout
        return done.stdout
