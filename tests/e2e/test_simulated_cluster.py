"""The whole cluster on virtual time (docs/internals/simulator.md). The seeds are fixed; chaos/simulate searches new ones."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.cluster import models
from tests.cluster.plant import FIXED_SEEDS
from tests.e2e.cluster import BIN

pytestmark = pytest.mark.unsanitized  # its coroutines switch stacks without telling ASan

SCRIPTS = sorted((Path(__file__).parents[1] / "cluster/scripts").glob("*.txt"))


@pytest.fixture(scope="module")
def simulate(tmp_path_factory):
    folder = models.write(tmp_path_factory.mktemp("models"))

    def run(*words, status=0):
        done = subprocess.run([BIN / "cluster-sim", "--models", folder, *map(str, words)], capture_output=True, text=True)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout

    return run


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.stem)
def test_a_script_keeps_every_promise(simulate, script):
    assert "1 of 1 histories held" in simulate("--no-shrink", script)


@pytest.mark.long
def test_a_confined_batch_takes_an_idle_replica_after_15_minutes(simulate):
    assert "1 of 1 histories held" in simulate("--no-shrink", SCRIPTS[0].parents[1] / "long/batch_takes_idle_replica.txt")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_200_replicas_with_loads_of_five_minutes_roll_within_an_hour(simulate):
    assert "1 of 1 histories held" in simulate("--no-shrink", SCRIPTS[0].parents[1] / "long/roll_200_replicas.txt")


@pytest.mark.timeout(900)  # a minute of CPU, on a core that other tests share
def test_random_histories_keep_every_promise_and_reach_the_pairs(simulate):
    report = simulate("--no-shrink", "--seeds", FIXED_SEEDS, "--pairs")
    assert f"{FIXED_SEEDS} of {FIXED_SEEDS} histories held" in report
    assert float(re.findall(r"([\d.]+) % of requests judged strictly", report)[0]) >= 90


def test_the_commands_of_1000_scripts_parse(simulate, tmp_path):
    """Without a cluster, a command gets as far as looking for one. Those that differ only in a name run once."""
    scripts = re.sub(r"\bn[234]\b", "n1", re.sub("night|rare", "chat", simulate("--seeds", 1000, "--script")))
    commands = set(re.findall(r"(?m)^\d+ shoal (.*)", re.sub("bank|clinic", "shop", scripts)))
    assert len(commands) > 300
    for command in sorted(commands):
        done = subprocess.run([BIN / "shoal", *command.split()], env={"HOME": str(tmp_path)}, input="", capture_output=True, text=True)
        assert "no cluster in" in done.stderr, f"{command}: {done.stderr}"


def test_a_seed_repeats_its_history_also_from_its_script(simulate, tmp_path):
    (tmp_path / "own").write_text(simulate("--seed", 2, "--minutes", 2, "--script"))
    assert simulate("--seed", 2, tmp_path / "own") == "own, " + simulate("--seed", 2, "--minutes", 2)


def test_a_failure_shrinks_to_its_cause(simulate, tmp_path):
    (tmp_path / "bad").write_text("0 shoal tenant add shop\n1 shoal tenant rename shop\n2 kill leader\n")
    steps = [line for line in simulate(tmp_path / "bad", status=1).split("--log FILE\n")[1].splitlines() if line[0] != "#"]
    assert steps[:-2] == ["1 shoal tenant rename shop"]


def test_a_pair_that_is_never_reached_fails(simulate):
    assert "never reached: batch with fault" in simulate("--minutes", 0, "--pairs", status=1)
