"""Every example in README.md and docs/ works as pasted, and prints what the page says it prints.

One cluster of the demo model lives in a home of its own, as `shoal up` makes it there. What can't be run here stands in
ELSEWHERE, with the reason: a new example has to work, or to have one.
"""

import os
import subprocess
import sys

import pytest

from tests.e2e.cluster import BIN, ROOT
from tests.support.examples import examples

ELSEWHERE = {
    "tools/quickstart": "run on a bare Debian by tools/test",
    "==> 5/5 a question": "quickstart's output, with ids and ports of its own",
    "shoal up --layout": "test_group_chain runs clusters of these layouts",
    "shoal up --nodes 3 --roles": "test_roles does",
    "chaos/lab": "test_lab does, where there are namespaces",
    "chaos/fleet": "tests/fleet does, on hosts that boot",
    "cpack --config": "tests/fleet does, on hosts that boot",
    "ansible-": "tests/fleet does",
    "ssh h1": "tests/fleet does",
    "# inventory.yml": "tests/fleet has such a file",
    "shoal model add /srv/models/qwen3-8b.gguf": "test_swarm has such nodes, and test_supply such sources",
    "shoal identity /etc/shoal": "test_members makes such a cluster",
    '{"cluster_id"': "test_members writes such a file",
    "shoal token create --role node  ": "test_members joins hosts by tokens",
    "shoal node drain n1 --stay": "test_nodes does, without a reboot",
    "shoal member rotate /etc/shoal": "test_members does, with key files elsewhere",
    "shoal coordinator remove c2": "test_coordinators replaces all of them",
    "shoal model add /srv/models/model.gguf": "tests/fleet does",
    "shoal budget release": "needs a ledger that is lost: test_budgets",
    '{"event": "budget"': "unit.coordinator.alerts compares such bodies",
    "tools/gpu-check": "needs CUDA's compiler, and a GPU",
    '{"id": "batch_req_': "test_run_batch compares such lines",
    "cp packaging/monitoring": "needs Prometheus; lint.alerts checks the files",
    "event=request": "a line of a router's log",
    "# comments begin with #": "a file of options, which test_service has for each program",
    "models:": "a fleet's file: test_apply plans it",
    "shoal-router --config": "test_service checks such files",
    "shoal-coordinator --identity KEY": "test_backup has `shoal restore` run it",
    "systemctl stop shoal-coordinator": "test_backup takes these steps, without systemd",
}
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs/guides").glob("*.md")), ROOT / "docs/reference/api.md"]
EXAMPLES = [example for page in PAGES if page.name != "BENCHMARKS.md" for example in examples(page)
            if not example.first.startswith(tuple(ELSEWHERE))]


@pytest.fixture(scope="module")
def home(tmp_path_factory, demo_model):
    """Where everything lies as the pages have it, and the environment of a shell there."""
    home = tmp_path_factory.mktemp("home")
    (home / ".cache/shoal/models").mkdir(parents=True)
    for path in (home / "model.gguf", home / ".cache/shoal/models" / demo_model.name):
        path.symlink_to(demo_model)
    (home / "report.txt").write_text("The harbour was closed on Monday. All boats stayed in port until the storm was over.\n")
    hub = home / ".cache/huggingface/hub/models--Qwen--Qwen3-0.6B"  # another model, under the name that README has
    (hub / "refs").mkdir(parents=True)
    (hub / "refs/main").write_text("c" * 40)
    (hub / "snapshots").mkdir()
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", hub / "snapshots" / ("c" * 40)], check=True,
                   stdout=subprocess.DEVNULL)
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "SHOAL_", "HF_"))}
    environment = {**kept, "HOME": str(home), "PATH": f"{BIN}:{os.environ['PATH']}", "HF_HUB_OFFLINE": "1"}
    yield home, environment
    run("shoal down", home, environment)


def run(text, home, environment, program=("bash", "-e", "-o", "pipefail")):
    script = home / "example"
    script.write_text(text + "\n")
    done = subprocess.run([*program, script], cwd=home, env=environment, stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=120)
    assert done.returncode == 0, f"{text}\n--- exit {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def variables(home, environment):
    """Of `eval "$(shoal env)"`, and with --anthropic."""
    names = [f"{vendor}_{what}" for vendor in ("OPENAI", "ANTHROPIC") for what in ("BASE_URL", "API_KEY")]
    said = run('eval "$(shoal env)"; eval "$(shoal env --anthropic)"; printf "%s\\n" '
               + " ".join(f'"${name}"' for name in names), home, environment)
    return dict(zip(names, said.split()))


@pytest.mark.timeout(1200)  # all of a page's examples together; each has its own 120 s
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_examples(home, page):
    folder, environment = home
    said = None
    for example in EXAMPLES:
        if example.page != page.name:
            continue
        if example.before.rstrip(":").endswith("prints"):
            assert said == example.text + "\n"
            continue
        run("shoal up", folder, environment)  # an example may have stopped it
        if example.language == "python":
            said = run(example.text, folder, {**environment, **variables(folder, environment)}, [sys.executable])
        else:
            said = run(example.text, folder, environment)


def test_the_first_week_is_whole_and_all_of_it_is_run() -> None:
    page = ROOT / "docs/guides/getting-started.md"
    lines = page.read_text().split("\n")
    begin, end = [number for number, line in enumerate(lines, 1) if line.startswith("## ")][:2]
    week = [example for example in examples(page) if begin < example.line < end]
    assert lines[begin - 1] == "## The first week" and all(example in EXAMPLES for example in week)
    for command in ("model add", "key create", "budget set", "cost", "node drain", "backup", "up"):
        assert any(f"shoal {command} " in f"{line} " for example in week for line in example.text.split("\n")), command
