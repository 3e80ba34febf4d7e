"""What `shoal simulate routes` promises: every policy in one run, and a clear word about a trace that is none."""

import gzip
import json
import os
import subprocess

import pytest

from tests.e2e.cluster import BIN

POLICIES = ["round-robin", "fewest-streams", "sglang", "dynamo", "soonest", "shoal"]


def simulate(*options, text=""):
    return subprocess.run([BIN / "shoal", "simulate", *map(str, options)], input=text, capture_output=True, text=True,
                          timeout=60)


def line(at_ms, hashes):
    return json.dumps({"timestamp": at_ms, "input_length": 512 * len(hashes), "output_length": 8, "hash_ids": hashes})


@pytest.fixture(scope="module")
def trace(tmp_path_factory):
    path = tmp_path_factory.mktemp("traces") / "day.jsonl"
    path.write_text("\n".join(line(40 * i, [i % 5, i % 5 + 10, 100 + i]) for i in range(200)))
    return path


def test_all_policies_in_one_run(trace):
    table = simulate("routes", "--trace", trace, "--replicas", 4, "--routers", 2)
    assert table.returncode == 0 and table.stderr.count("\n") == 1 and "Mooncake trace, 200 requests in 7.96 s" in table.stderr
    lines = table.stdout.splitlines()
    assert lines[0].startswith("200 requests in 8 s")
    assert [row.split()[0] for row in lines[2:]] == POLICIES
    rows = [json.loads(row) for row in simulate("routes", "--trace", trace, "-o", "json").stdout.splitlines()]
    assert [row["policy"] for row in rows] == POLICIES
    assert all(row["requests"] == 200 and 0 < row["first_p50_s"] <= row["first_p99_s"] for row in rows)
    by_name = {row["policy"]: row for row in rows}
    assert by_name["shoal"]["computed_tokens"] < by_name["round-robin"]["computed_tokens"]


def test_chosen_policies_from_a_pipe(trace):
    options = ("--policy", "shoal", "--policy", "dynamo", "-o", "json")
    piped = simulate("routes", "--trace", "-", *options, text=trace.read_text())
    assert [json.loads(row)["policy"] for row in piped.stdout.splitlines()] == ["dynamo", "shoal"]
    assert piped.stdout == simulate("routes", "--trace", trace, *options).stdout


def test_a_packed_trace_is_read(trace, tmp_path):
    packed, text = tmp_path / "day.jsonl.gz", trace.read_bytes()
    packed.write_bytes(gzip.compress(text[:100]) + gzip.compress(text[100:]))  # as `cat` joins two
    plain, unpacked = (simulate("routes", "--trace", path, "--policy", "shoal") for path in (trace, packed))
    assert unpacked.returncode == 0 and unpacked.stdout == plain.stdout


def test_bad_input_is_named_with_its_line(trace, tmp_path):
    bad = tmp_path / "bad.jsonl"
    bad.write_text(line(0, [1]) + "\n" + '{"timestamp": 3}\n')
    packed = tmp_path / "day.jsonl.gz"
    packed.write_bytes(gzip.compress(trace.read_bytes())[:-20])
    (tmp_path / "day.xlsx").write_bytes(b"PK\3\4")
    for options, why in [
        (("--trace", bad), f"{bad}:2: input_length must be an integer"),
        (("--trace", packed), f"{packed}: its gzip data is truncated"),
        (("--trace", tmp_path / "day.xlsx"), "save the sheet as CSV"),
        (("--trace", tmp_path / "none"), os.strerror(2)),
        (("--trace", trace, "--policy", "best"), "--policy best: use round-robin"),
        (("--trace", trace, "--replicas", 2, "--slow", 3), "exceed the 2 replicas"),
        (("--trace", trace, "--speed", 0), "speed"),
        ((), "trace"),
    ]:
        refused = simulate("routes", *options)
        assert refused.returncode == 2 and why in refused.stderr and refused.stdout == "", refused
    assert simulate("trains", "--trace", trace).returncode == 2


def test_scaling_policies_beside_the_best_fixed_size(tmp_path):
    ramp = tmp_path / "ramp.csv"
    times = [minute * 60 + i * 60 / (30 * minute + 30) for minute in range(10) for i in range(30 * minute + 30)]
    ramp.write_text("TIMESTAMP,ContextTokens,GeneratedTokens\n" + "".join(f"{at},16000,20\n" for at in [*times, *range(600, 2400, 2)]))
    rows = {row["policy"]: row for row in map(json.loads, simulate("scale", "--trace", ramp, "-o", "json").stdout.splitlines())}
    assert list(rows) == ["fixed", "shoal", "hpa", "knative", "knative-rate"]
    assert all(row["in_time"] >= 0.99 for row in rows.values()) and rows["shoal"]["of_fixed"] < 0.6
    table = simulate("scale", "--trace", ramp, "--replicas", "1..2", "--policy", "shoal").stdout
    assert "no size in the range is enough" in table and "untuned" in table and "hpa" not in table


@pytest.mark.parametrize(("options", "said"), [
    ([], "there are no requests"), (["--rate", 1, "--replicas", "8..2"], "--replicas must be a range"),
    (["--rate", 1, "--start", "10"], "--start must be a time"), (["--rate", 1, "--policy", "keda"], "--policy keda"),
    (["--rate", 1, "--for", "100d"], "more than 62 days")])
def test_scale_refuses_what_it_cannot_simulate(options, said):
    refused = simulate("scale", *options)
    assert refused.returncode == 2 and said in refused.stderr, refused.stderr
