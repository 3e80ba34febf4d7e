"""chaos/soak: each promise notices its breach, and a short script runs to its report."""

import subprocess
import sys

import pytest
import yaml

from chaos.hosts import LabError
from chaos.soaking import promises
from chaos.soaking.player import parse
from chaos.soaking.record import Answer, Batch, Command, Fault, Record
from tests.e2e.cluster import ROOT
from tests.e2e.lab import need_lab


def sound_record():
    usage = {"prompt_tokens": 3, "completion_tokens": 8}
    replica = {"role": "replica", "name": "m/1", "model": "m", "node": "n1", "state": "ready", "reason": ""}
    return Record(
        settle_s=5, faults=[Fault(50, "kill", "r1", 60)],
        answers=[Answer(1, "t", "m", "r1", 3, 2, 200, finish="length", is_done=True, usage=usage),
                 Answer(62, "t", "m", "r1", 3, 63, 503, error="unavailable")],
        batches=[Batch(1, "t", ["m"], 1, end=2, state="completed", results=[("0", usage)])],
        applies=[tuple(Command(1, 2, [verb], code, "", "") for verb, code in (("plan", 3), ("apply", 0), ("plan", 0)))],
        statuses=[(0, {"rows": [replica], "resting": [], "adapters": [], "rollouts": []})],
        exports=[(0, {"tenants": {"t": {"within": "region=eu"}}, "nodes": {"n1": {"labels": ["region=eu"]}}})],
        resources={"Descriptors": {"r1": [(at, min(at, 50)) for at in range(200)]}},
        log=[(2, "r1", {"event": "request", "status": "200", "tenant": "t", "replica": "m/1", "total_ms": "9"}),
             (51, "supervisor", {"event": "ended", "name": "r1", "signal": "9"})],
        cost=[{"tenant": "t", "input_tokens": 6, "output_tokens": 16, "amount": "0.00"}])


@pytest.mark.parametrize("promise, spoil", [
    (promises.processes, lambda record: record.log[1][2].update(name="r2")),
    (promises.processes, lambda record: record.log.append((55, "n1", {"event": "engine_exited", "job": "m/1", "signal": "11"}))),
    (promises.processes, lambda record: record.commands.append(Command(1, 2, ["dance"], 2, "", ""))),
    (promises.whole_answers, lambda record: vars(record.answers[0]).update(is_done=False)),
    (promises.refusals, lambda record: vars(record).update(settle_s=1)),
    (promises.refusals, lambda record: vars(record.faults[0]).update(target="n2")),
    (promises.refusals, lambda record: vars(record.faults[0]).update(target="n1", begin=0)),
    (promises.refusals, lambda record: vars(record.answers[0]).update(status=429, error="rate_limit_exceeded")),
    (promises.truth, lambda record: record.faults.append(Fault(-9, "wall", "n1"))),
    (promises.isolation, lambda record: vars(record.answers[0]).update(kind="shared", usage={"prompt_tokens_details": {"cached_tokens": 16}})),
    (promises.charges, lambda record: record.cost[0].update(output_tokens=17)),
    (promises.charges, lambda record: record.cost.clear()),
    (promises.charges, lambda record: (record.faults.append(Fault(5, "reboot", "r1", 6)), record.cost[0].update(output_tokens=8))),
    (promises.amounts, lambda record: (record.batches.clear(), record.exports[0][1].update(models={"m": {"price": {"output": 9}}}))),
    (promises.rate_limits, lambda record: (record.answers.extend(record.answers * 9), record.exports[0][1]["tenants"]["t"].update(limits={"requests": 5}))),
    (promises.regions, lambda record: record.exports[0][1].pop("nodes")),
    (promises.plans, lambda record: vars(record.applies[0][1]).update(code=1)),
    (promises.plans, lambda record: vars(record.applies[0][2]).update(code=3)),
    (promises.batch_lines, lambda record: record.batches[0].results.append(("0", {}))),
    (promises.endings, lambda record: record.statuses[0][1]["rows"][0].update(state="pending")),
    (promises.growth, lambda record: record.resources["Descriptors"].update(r2=[(at, at) for at in range(200)]))])
def test_a_promise_notices_its_breach(promise, spoil):
    record = sound_record()
    for is_spoilt in (False, True):
        if is_spoilt:
            spoil(record)
        record.unfinished = promises.unfinished(record, 0)
        assert bool(promise(record).breaches) == is_spoilt


@pytest.mark.parametrize("each, leaks", [(4, False), (5, True)])
def test_a_router_may_grow_with_its_replicas_and_no_more(each, leaks):
    record = sound_record()
    record.statuses = [(at, {"rows": record.statuses[0][1]["rows"] * at}) for at in range(200)]
    record.resources["Descriptors"]["r1"] = [(at, each * at) for at in range(200)]
    assert bool(promises.growth(record).breaches) == leaks


def test_a_record_with_a_keys_expiry_is_saved(tmp_path):
    Record(settle_s=5, exports=[(0, yaml.safe_load("expires: 2027-04-01T00:00:00Z"))]).save(tmp_path / "record.json")
    assert "2027-04-01" in (tmp_path / "record.json").read_text()


def test_a_script_is_checked_before_it_runs():
    assert all(parse(path.read_text()) for path in (ROOT / "chaos/soaking").glob("*.script"))
    for line in ("heal", "1 kill n9", "1 client t m r1 soon", "1 dance"):
        with pytest.raises(LabError, match="line 2"):
            parse(f"# a comment\n{line}")


@pytest.mark.long
def test_a_short_script_ends_with_a_report(tmp_path):
    need_lab()
    (tmp_path / "script").write_text("0 shoal model add /models/a.gguf --name m\n0 shoal tenant add t\n0 key t\n"
                                     "0 client t m r1 200 plain\n0 batch t r1 20 m\n5 kill leader\n")
    done = subprocess.run([sys.executable, ROOT / "chaos/soak", "--script", tmp_path / "script", "--dir", tmp_path / "run"],
                          capture_output=True, text=True)
    assert done.returncode == 0 and "held      Answers that succeed" in done.stdout, done.stdout + done.stderr
    assert "FAULT kill c" in (tmp_path / "run/report.html").read_text()
