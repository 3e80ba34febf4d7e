"""/v1/files and /v1/batches through the official client, on two routers that share a folder."""

import gzip
import json
import signal
import socket
import subprocess
from decimal import Decimal
from urllib.parse import urlsplit

import openai
import pytest

from tests.e2e.batches import CHAT, Tenant, line
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.confined import small_disk
from tests.e2e.fleet import Fleet


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, tiny_model):
    cluster = Cluster(tmp_path_factory.mktemp("batches"), tiny_model, "--routers", 2).up()
    cluster.shoal("price set", "tiny", "--input", "100", "--output", "400", "--batch-discount", "50%")
    yield cluster
    cluster.down()


@pytest.fixture
def tenant(cluster, request):
    return Tenant(cluster, request.node.name[5:45].replace("_", "-").replace("[", "-").strip("]-"))


def chat(number, tokens=8, **more):
    return {"model": "tiny", "messages": [{"role": "user", "content": f"Count to {number}"}], "max_tokens": tokens,
            "temperature": 0, "ignore_eos": True, **more}


def test_lines_get_the_answers_of_requests_at_the_batch_price(tenant):
    batch = tenant.start([*(chat(i, service_tier="auto") for i in range(20)), chat(0, tokens=10**6)], metadata={"job": "nightly"})
    assert batch.status == "validating"
    batch = tenant.finish(batch)
    assert (batch.status, batch.metadata, batch.model) == ("completed", {"job": "nightly"}, "tiny")
    assert batch.request_counts.to_dict() == {"total": 21, "completed": 20, "failed": 1}
    bodies = {result["custom_id"]: result["response"]["body"] for result in tenant.results(batch.output_file_id)}
    assert len(bodies) == 20 and {body["service_tier"] for body in bodies.values()} == {"flex"}
    [failed] = tenant.results(batch.error_file_id)
    assert (failed["custom_id"], failed["response"]["status_code"]) == ("r20", 400)
    bill = tenant.bill(20)
    assert (bill["input_tokens"], bill["output_tokens"]) == (batch.usage.input_tokens, 160)
    assert Decimal(bill["amount"]) == Decimal(50 * bill["input_tokens"] + 200 * 160) / 10**6
    direct = tenant.client.chat.completions.create(model="tiny", messages=chat(7)["messages"], max_tokens=8, temperature=0,
                                                   extra_body={"ignore_eos": True})
    assert bodies["r7"]["choices"][0]["message"]["content"] == direct.choices[0].message.content
    assert tenant.client.files.retrieve(batch.output_file_id).purpose == "batch_output"
    with pytest.raises(openai.BadRequestError, match="has ended"):
        tenant.client.batches.cancel(batch.id)


def test_completions_and_responses(tenant):
    batches = [tenant.start([{"model": "tiny", "prompt": "One", "max_tokens": 4}], "/v1/completions"),
               tenant.start([{"model": "tiny", "input": "One", "max_output_tokens": 16}], "/v1/responses")]
    kinds = [tenant.results(tenant.finish(batch).output_file_id)[0]["response"]["body"]["object"] for batch in batches]
    assert kinds == ["text_completion", "response"]
    assert [batch.id for batch in tenant.client.batches.list(limit=1)] == [batches[1].id, batches[0].id]


def test_bad_lines_are_refused_with_their_numbers(tenant):
    lines = [line("a", chat(1)), "\n", "{oops\n", line("a", chat(2)), line("b", chat(3), "/v1/embeddings"),
             line("c", chat(4, stream=True)), line("d", {"model": "tiny"}), line("e", chat(5, model="nobody"))]
    batch = tenant.finish(tenant.client.batches.create(input_file_id=tenant.upload("".join(lines).encode()).id, endpoint=CHAT,
                                                       completion_window="24h"))
    assert (batch.status, batch.output_file_id, batch.usage.total_tokens) == ("failed", None, 0)
    assert [(error.line, error.code) for error in batch.errors.data] == [
        (3, "invalid_json_line"), (4, "duplicate_custom_id"), (5, "mismatched_url"), (6, "unsupported_parameter"),
        (7, "missing_required_parameter"), (8, "model_not_found")]


@pytest.mark.parametrize("content, advice", [(f"[{line('a', chat(1))},".encode(), "cut short"),
                                             (line("a", chat(1)).encode() + b'{"custom_id": "b', "line 2"),
                                             (gzip.compress(line("a", chat(1)).encode(), mtime=0), "gunzip")], ids=["array", "line", "gzip"])
def test_unreadable_files_fail(tenant, content, advice):
    batch = tenant.finish(tenant.client.batches.create(input_file_id=tenant.upload(content).id, endpoint=CHAT, completion_window="24h"))
    assert (batch.status, batch.request_counts.completed) == ("failed", 0)
    assert len(batch.errors.data) == 1 and advice in batch.errors.data[0].message


def test_unicode_in_results_and_metadata(tenant):
    text, url, metadata = "a\u2028b\u2029c\x85…", "/v1/completions", {"é" * 64: "魚" * 512}
    file = tenant.upload(line(text, {"model": "tiny", "prompt": text, "echo": True, "max_tokens": 1}, url).encode())
    batch = tenant.finish(tenant.client.batches.create(input_file_id=file.id, endpoint=url, completion_window="24h", metadata=metadata))
    [result] = tenant.results(batch.output_file_id)
    assert result["custom_id"] == text and result["response"]["body"]["choices"][0]["text"].startswith(text)
    assert batch.metadata == metadata
    with pytest.raises(openai.BadRequestError, match="64 characters"):
        tenant.start([chat(1)], metadata={"é" * 65: ""})


def test_files_are_their_tenants_alone(cluster, tenant):
    batch, other = tenant.start([chat(1)]), Tenant(cluster, "stranger").client
    for call, argument in [(other.files.retrieve, batch.input_file_id), (other.files.content, batch.input_file_id),
                           (other.files.delete, batch.input_file_id), (other.batches.retrieve, batch.id),
                           (other.batches.cancel, batch.id)]:
        with pytest.raises(openai.NotFoundError):
            call(argument)
    with pytest.raises(openai.NotFoundError):
        other.batches.create(input_file_id=batch.input_file_id, endpoint=CHAT, completion_window="24h")
    assert list(other.files.list()) == list(other.batches.list()) == []
    assert tenant.client.files.delete(batch.input_file_id).deleted
    assert tenant.finish(batch).status == "completed"  # it has its own link to the input
    assert [file.purpose for file in tenant.client.files.list()] == ["batch_output"]


def peak_mib(pid):
    with open(f"/proc/{pid}/status") as status:
        return next(int(row.split()[1]) for row in status if row.startswith("VmHWM")) / 1024


@pytest.mark.parametrize("options", ["--http1.1", "--http2-prior-knowledge", "-HTransfer-Encoding:chunked"], ids=["h1", "h2", "chunks"])
def test_large_files_pass_in_pieces(cluster, tenant, tmp_path, options):
    content = b"".join(b"%07d\r\n--" % i for i in range(1000)) * 2200  # 24 MB, beyond --body-mib-max
    (tmp_path / "large").write_bytes(content)
    before = peak_mib(cluster.child("r1"))
    curl = ["curl", "-sS", "--fail-with-body", "--noproxy", "*", options, "-H", f"Authorization: Bearer {tenant.key}"]
    file = json.loads(subprocess.check_output([*curl, "-F", f"file=@{tmp_path}/large", "-F", "purpose=batch", f"{cluster.url}/files"]))
    assert (file["bytes"], file["filename"]) == (len(content), "large")
    fetch = [word for word in curl if "chunked" not in word]
    is_same = subprocess.check_output([*fetch, f"{cluster.url}/files/{file['id']}/content"]) == content
    assert is_same
    if "asan" not in str(cluster.bin):  # which keeps what was freed
        assert peak_mib(cluster.child("r1")) - before < 12
    tenant.client.files.delete(file["id"])


def test_bad_uploads_leave_nothing(cluster, tenant):
    url = urlsplit(cluster.url)
    with socket.create_connection((url.hostname, url.port), timeout=60) as connection:
        connection.sendall(f"POST /v1/files HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {tenant.key}\r\nConnection: close\r\n"
                           "Content-Type: multipart/form-data; boundary=b\r\nContent-Length: 300000000\r\n\r\n".encode())
        answer = connection.makefile("rb").read()
    assert answer.startswith(b"HTTP/1.1 413") and b"200 MiB" in answer
    with pytest.raises(openai.BadRequestError, match="purpose"):
        tenant.client.files.create(file=("x", b"x" * 3000000), purpose="fine-tune")
    with pytest.raises(openai.BadRequestError, match="empty"):
        tenant.upload(b"")
    assert list(tenant.client.files.list()) == []


def test_cancelling_keeps_what_was_answered(tenant):
    batch = tenant.until(tenant.start([chat(i, tokens=32) for i in range(5000)]), lambda now: now.request_counts.completed > 0)
    assert tenant.client.batches.cancel(batch.id).status == "cancelling"
    batch = tenant.finish(batch)
    answered, rest = tenant.results(batch.output_file_id), tenant.results(batch.error_file_id)
    assert batch.status == "cancelled" and {result["error"]["code"] for result in rest} == {"batch_cancelled"}
    assert sorted(result["custom_id"] for result in answered + rest) == sorted(f"r{i}" for i in range(5000))
    assert tenant.bill(len(answered))["requests"] == len(answered)


def test_each_line_is_answered_and_charged_once_across_restarts(cluster, tenant):
    count = 600
    batch = tenant.start([chat(i, tokens=16) for i in range(count)])
    for number in (signal.SIGKILL, signal.SIGTERM):
        done = batch.request_counts.completed
        batch = tenant.until(batch, lambda now, done=done: now.request_counts.completed > done or now.status == "completed")
        pids = [cluster.child(name) for name in ("r1", "r2")]
        for pid in pids:
            cluster.kill(pid, number)
        wait_for("new routers", lambda pids=pids: all(cluster.child(name) not in (None, *pids) for name in ("r1", "r2")))
    batch = tenant.finish(batch)
    results = tenant.results(batch.output_file_id)
    assert sorted(result["custom_id"] for result in results) == sorted(f"r{i}" for i in range(count))
    bill = tenant.bill(count)
    assert (bill["requests"], bill["output_tokens"]) == (count, 16 * count)
    assert bill["input_tokens"] == sum(result["response"]["body"]["usage"]["prompt_tokens"] for result in results)


def test_a_budget_holds(cluster, tenant):
    cluster.shoal("budget set", "--tenant", tenant.name, "--tokens-day", "2000")
    batch = tenant.finish(tenant.start([chat(1, tokens=4), {**chat(2), "n": 100, "max_tokens": 100}]))
    [refused] = tenant.results(batch.error_file_id)
    assert (refused["custom_id"], refused["response"]["body"]["error"]["code"]) == ("r1", "insufficient_quota")


def test_a_tenants_space_is_bounded(tmp_path, tiny_model):
    fleet = Fleet(tmp_path, tiny_model, engines=1, router_options=["--batches-mib", "1"])
    try:
        client = fleet.client()
        first = client.files.create(file=("a", b"x" * 700000), purpose="batch")
        with pytest.raises(openai.BadRequestError, match="0.7 of 1 MiB"):
            client.files.create(file=("b", b"x" * 700000), purpose="batch")
        client.files.delete(first.id)
        content = "".join(line(f"r{i}", chat(i, logprobs=True, top_logprobs=20)) for i in range(3000)).encode()
        batch = client.batches.create(input_file_id=client.files.create(file=("c", content), purpose="batch").id,
                                      endpoint=CHAT, completion_window="24h")
        wait_for("the batch", lambda: client.batches.retrieve(batch.id).status == "failed")
        batch = client.batches.retrieve(batch.id)
        assert batch.errors.data[0].code == "storage_full" and 0 < batch.request_counts.completed < 3000
    finally:
        fleet.stop()


def test_a_full_disk_pauses_batches_and_everybody_is_told(tmp_path, tiny_model):
    with small_disk(tmp_path / "cluster/batches", "300m") as disk:
        cluster = Cluster(tmp_path / "cluster", tiny_model, "--routers", 2, "--nodes", 1, "--replicas", 1, "--coordinators", 1).up()
        try:
            tenant = Tenant(cluster, "full")
            batch = tenant.start([chat(i, 128) for i in range(8000)])
            tenant.until(batch, lambda now: now.request_counts.completed > 0)
            subprocess.run(["fallocate", "-l", "280M", disk / "filler"], check=True)
            wait_for("a warning", lambda: "refuses new batches" in cluster.shoal("status").stdout)
            with pytest.raises(openai.InternalServerError, match="no room"):
                tenant.upload(b"x")
            with open(disk / "filler", "ab", buffering=0) as filler, pytest.raises(OSError):
                while True:
                    filler.write(bytes(1 << 16))
            paused = tenant.until(batch, lambda now: now.errors is not None)
            assert (paused.status, paused.errors.data[0].code) == ("in_progress", "storage_full")
            wait_for("status", lambda: "1 batch is paused" in cluster.shoal("status").stdout)
            doctor = cluster.shoal("doctor", check=False)
            assert doctor.returncode == 1 and "disk full" in doctor.stdout
            wait_for("the metric", lambda: cluster.metric("shoal_batch_store_blocked") == 1)
            (disk / "filler").unlink()
            tenant.clients[1].batches.cancel(batch.id)
            batch = tenant.finish(batch)
            assert (batch.status, batch.errors) == ("cancelled", None)
            assert len(tenant.results(batch.output_file_id)) + len(tenant.results(batch.error_file_id)) == 8000
        finally:
            cluster.down()


def test_the_oldest_finished_batches_make_room(cluster):
    tenant = Tenant(cluster, "aged")
    batch = tenant.finish(tenant.start([{"model": cluster.model_name, "prompt": "a", "max_tokens": 1}], "/v1/completions"))
    record = next((cluster.folder / "batches").glob(f"*/{batch.id}.record"))
    older = [record.with_name(f"batch_{i:032x}.record") for i in range(10000)]
    for path in older:
        path.hardlink_to(record)
    tenant.upload(b"{}")
    assert not older[0].exists() and older[200].exists()
    assert tenant.results(tenant.client.batches.retrieve(batch.id).output_file_id)
    for path in older[500:]:
        path.unlink()
    for i in range(9700):
        record.with_name(f"file-{i:032x}.record").hardlink_to(record.with_name(f"{batch.input_file_id}.record"))
    with pytest.raises(openai.BadRequestError, match="delete some files"):
        tenant.clients[1].files.create(file=("requests.jsonl", b"{}"), purpose="batch")
    assert older[200].exists()
