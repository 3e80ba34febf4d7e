"""Has the last release write its folder in tests/releases (README.md says what is in it):

    .venv/bin/python -m tests.releases.make 0.6.0

For a number that is not released yet, today's programs write the folder into build/releases instead.
It works in /tmp/shoal-fixture, so that no other path of this machine gets into the files.
"""

import contextlib
import copy
import json
import os
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import openai

from tests.e2e import people
from tests.e2e.cluster import BIN, ROOT, Cluster, wait_for
from tests.releases import COMMITS
from tests.support import scripted_server
from tests.support.fake_gpus import FakeGpus
from tests.support.tiny_adapter import TinyAdapter
from tests.support.tiny_model import TinyModel

WORK = Path("/tmp/shoal-fixture")
MODEL = WORK / "tiny.gguf"
PORT = 17401  # the log keeps a coordinator's address for good, so it must be one that other tests' clusters never take
KEEP_S = 10 * 365 * 86400  # of files, batches, stored responses and providers' tokens
FOLDS_AFTER_BOOTS, FOLDS_AFTER_S = 4, 7200  # the leases of a router's journal
ALERT_URL = "http://127.0.0.1:1/alerts"  # no budget comes near an alert
QUESTIONS = ["model ls", "tenant ls", "key ls", "price ls", "budget show", "limit show", "node ls", "member ls", "coordinator ls",
             "history --last 256", "audit", "events", "person ls",
             f"cost --by hour,tenant,key,model --since {date.today() - timedelta(1)} --until {date.today() + timedelta(2)}"]
PASSING = {"ready", "state", "endpoint", "cores", "memory_bytes", "devices", "engines", "held", "left", "routers", "awaited", "renews", "total"}


def say(cluster, line):
    """The command is the line's first word or, in a group, its first two."""
    words = line.split()
    count = 2 if words[1:] and words[1].isalpha() else 1
    return cluster.shoal(" ".join(words[:count]), *words[count:]).stdout.strip()


def lasting(answer):
    """Without what depends on the machine, the day, or what runs."""
    if isinstance(answer, list):
        return [lasting(row) for row in answer]
    passing = PASSING | ({"spent"} if answer.get("renews") else set()) | ({"replicas"} if "host" in answer else set())
    return {key: value for key, value in answer.items() if key not in passing}


def use(cluster, key):
    body = {"model": "tiny", "prompt": "Once upon a time " * 8, "max_tokens": 8, "ignore_eos": True}
    request = urllib.request.Request(f"{cluster.url}/completions", json.dumps(body).encode(),
                                     {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        return json.load(answer)["usage"]


def create_identity(cluster: Cluster, path: Path, name: str) -> str:
    """Returns its public key."""
    return subprocess.run([cluster.bin / "shoal", "identity", path, "--name", name], check=True, text=True, capture_output=True).stdout.split()[1]


def fill(cluster, name):
    """One of everything, with no setting at its default; the API keys that hold, and those that don't."""
    model = f"{name}-model"
    say(cluster, f"model add /models/{name}/tiny.gguf --name {model} --from {WORK}/source --alias {name}-alias --alias shared "
                 "--weight 9 --replicas 3 --on gpu=h100 --on zone=b --spread rack --keep-room on --layout tp=2,pp=2 "
                 "--roles prefill=1,decode=2 --pool-tokens 4096 --context 128 --kv-type int8 --client-specials tokens "
                 "--tool-calls hermes --reasoning think --keep-answers-s 600 --hedge on --ttft 3s --shrink-after 7m --idle 1h "
                 "--priority 2 --stall-s 40 --speculation off --adapter-mib 64 --route-by-quality shared --fallback tiny "
                 "--pin-share 10% --shadow 5% --canary 10%,50% --shadow-requests 20 --min-top1 90% --max-gap 0.2 --step-time 1m "
                 "--roll-share 30% --start-limit 45m --chat-template deepseek-v4 --embedding-pipeline legacy "
                 "--step-budget 250ms --probes off --retires 2126-03-01 --wait-limit 90s --pauses off --scale-for-flex off --max-cost 1.2 "
                 '--request-defaults {"temperature":0.5} --detach')
    say(cluster, f"model add /models/{name}/tiny.gguf --name {name}-foreign --from {WORK}/source --on gpu=h100 --engine vllm "
                 "--engine-arg=--max-num-seqs=64 --memory-mib 4096 --replicas 1..3 --engine-env VLLM_USE_DEEP_GEMM=1 "
                 "--gpu-memory 8GiB --kv-transfer on --kv-host-memory 2GiB --image-tokens 900 --detach")
    say(cluster, f"model add /models/{name}/tiny.gguf --name {name}-wide --from {WORK}/source --on gpu=h100 --engine vllm@nightly "
                 "--layout tp=2,dp=4 --replicas 1 --detach")
    say(cluster, f"model add /models/{name}/tiny.gguf --name {name}-warm --from {WORK}/source --on gpu=h100 --engine vllm "
                 "--keep-warm 12h --replicas 1 --detach")
    say(cluster, f"model add /models/{name}/tiny.gguf --name {name}-passed --from {WORK}/source --on gpu=h100 --engine vllm "
                 "--pass chat --layout dp=4,nodes=2 --together rack --may-lack resumption --client-specials text --replicas 1 --detach")
    say(cluster, f"model add /models/{name}/tiny.gguf --name {name}-offloaded --from {WORK}/source --on gpu=h100 --engine vllm "
                 "--kv-host-memory 4GiB --replicas 1..4 --detach")
    cluster.shoal("model set", f"{name}-offloaded", "--schedule", "Europe/Berlin mon-fri 08:00-18:00 2..4", "--detach")
    for kind, setting in (("sharing", "--kv-transfer on"), ("sleeping", "--keep-warm 12h")):
        say(cluster, f"model add /models/{name}/tiny.gguf --name {name}-{kind} --from {WORK}/source --on gpu=h100 --engine sglang "
                     f"{setting} --replicas 2 --detach")
    say(cluster, f"price set {model} --input 0.25 --cached 0.0125 --output 1.5 --pinned 0.5 --batch-discount 50%")
    say(cluster, f"node set n1 --price 2.10 --label {name}=yes --label region=eu --copies 2")
    say(cluster, f"tenant add {name}")
    say(cluster, f"model set {name}-wide --tenants {name} --detach")
    say(cluster, f"price set {name}-wide --input 0.5 --output 2")  # its cached price follows
    plain, bound, rotated, revoked = (json.loads(say(cluster, f"key create --tenant {name} -o json --label {options}")) for options in (
        "plain", f"bound --models tiny,{model} --expires 36500d --tier priority", "rotated --tier flex", "revoked"))
    successor = say(cluster, f"key rotate {rotated['id']} --overlap 36500d --yes")
    (WORK / f"{name}-unrevoked.yaml").write_text(say(cluster, "export"))
    say(cluster, f"key revoke {revoked['id']} --yes")
    for owner, scale in ((f"--tenant {name}", 9), (f"--key {bound['id']}", 4)):
        say(cluster, f"budget set {owner} --month {scale}00 --day {scale}0.5 --total {scale}000 --tokens-month {scale}0M "
                     f"--tokens-day {scale}M --tokens-total {scale}00M --alert-url {ALERT_URL}/{scale} --yes")
        say(cluster, f"limit set {owner} --requests {scale}00/min --tokens {scale}00k/min --streams {scale}")
    say(cluster, f"token create --role node --name {name}-node --ttl 7d")
    say(cluster, "token create --role router --uses 5 --ephemeral 10m --ttl 7d")
    say(cluster, f"tenant set {name} --ttft 4s --fallback on --log-users on --weight 3")
    say(cluster, f"budget set --tenant {name} --model tiny --total 700 --grace 2 --yes")
    say(cluster, f"limit set --tenant {name} --model tiny --streams 3")
    say(cluster, f"key create --tenant {name} --label console --scope view")
    say(cluster, f"tenant add {name}-clinic")
    say(cluster, f"tenant set {name}-clinic --within region=eu --record 1d")
    for file, flag in ((f"{name}-lost.key", ""), (f"{name}.key", "--replace")):
        say(cluster, f"member add --role operator --name {name} --access read --key={create_identity(cluster, WORK / file, name)} {flag}")
    keys = [plain["key"], bound["key"], rotated["key"], successor]
    tokens = sum(use(cluster, key)["completion_tokens"] for key in keys)
    wait_for("the usage to be counted", lambda: counted(cluster, name) == tokens)
    return {**dict.fromkeys(keys, 200), revoked["key"]: 401}


def add_people(cluster: Cluster, signer: people.Signer, name: str) -> dict[str, int]:
    """A team with a job, a personal key and a blocked person. Returns the status that each key and token gets."""
    def token(person: str, audience: str = "shoal") -> str:
        return signer.token(f"{name}-{person}", name, aud=audience, exp=int(time.time()) + KEEP_S)

    team = {"members": [f"company/{name}"], "leads": [f"company/{name}-leads"],
            "each_person": {"budget": {"month": 50}, "limits": {"streams": 4}},
            "keys": [{"label": "job", "issuer": "company", "claims": {"sub": f"{name}-job"}}]}
    people.apply(cluster, {"issuers": {"company": {**signer.issuer, "sign_in": "https://keys.example.com"}}, "tenants": {f"{name}-team": team}})
    wait_for("the signing keys", lambda: people.call("GET", f"{cluster.url}/models", token("job")).status == 200)
    with people.admin_api(cluster, people.free_port()) as api:
        ada, bob = (people.call("POST", f"{api}/v1/tenants/{name}-team/my-key", token(person, "shoal-api")).body for person in ("ada", "bob"))
    say(cluster, f"key set {ada['id']} --expires 36500d")
    tokens = sum(use(cluster, key["secret"])["completion_tokens"] for key in (ada, bob))
    wait_for("the usage to be counted", lambda: counted(cluster, f"{name}-team") == tokens)
    say(cluster, f"person block {name}-bob@example.com --yes")
    return {token("job"): 200, token("ada"): 200, ada["secret"]: 200, token("bob"): 403, bob["secret"]: 401}


def add_company(cluster: Cluster, signer: people.Signer, name: str) -> dict[str, int]:
    """An issuer with every setting, and what the admin API makes: a tenant, a service key, a suspended key, a block with a further
    subject, and a tenant that is gone again. Returns the status that each key and token gets."""
    issuer, url = f"{name}-corp", f"https://{name}.example.com"

    def token(person: str, *groups: str, audience: str = "shoal") -> str:
        return signer.token(f"sub-{person}", *groups, iss=f"{url}/v2", oid=f"oid-{person}", aud=audience, exp=int(time.time()) + KEEP_S)

    keys = json.dumps({"keys": [people.public_jwk("rsa", signer.keys["rsa"])]})
    people.apply(cluster, {"issuers": {
        issuer: {"url": [signer.url + "/" + name, f"{url}/v2"], "audience": ["shoal", "api://shoal"], "subject": ["oid", "sub"],
                 "groups": "groups", "keys": keys},
        f"{name}-jobs": {"url": f"{url}/jobs", "audience": "shoal", "audience_claim": "client_id", "keys": keys}}})
    with people.admin_api(cluster, people.free_port(), issuer=issuer) as api:
        def call(caller: str, method: str, path: str, body: object = None) -> Any:
            answer = people.call(method, f"{api}/v1/tenants/{name}-{path}", caller, body)
            assert answer.status < 300, answer.body
            return answer.body

        admin = token("root", "platform", audience="shoal-api")
        call(admin, "PUT", "legal", {"members": [f"{issuer}/legal", f"{issuer}/interns"], "budget": {"month": 200}})
        service = call(admin, "PUT", "legal/keys/nightly", {"budget": {"day": 5}})
        eve, ian, mal = (call(token(person, group, audience="shoal-api"), "POST", "legal/my-key")
                         for person, group in (("eve", "legal"), ("ian", "interns"), ("mal", "legal")))
        for key in (eve, ian):
            say(cluster, f"key set {key['id']} --expires 36500d")
        call(admin, "PUT", "legal", {"members": [f"{issuer}/legal"], "budget": {"month": 200}})
        call(admin, "PUT", "gone", {})
        gone = call(admin, "PUT", "gone/keys/old", {})
        call(admin, "DELETE", "gone")
    say(cluster, f"person block {issuer}/oid-mal --also oid-mal-before --yes")
    return {service["secret"]: 200, eve["secret"]: 200, token("eve", "legal"): 200, ian["secret"]: 401, mal["secret"]: 401,
            token("mal", "legal"): 403, token("mal-before", "legal"): 403, gone["secret"]: 401}


def add_providers(cluster: Cluster, name: str) -> None:
    """No node may dial them, so their replicas stay without a place."""
    for kind, setting in (("openai", "--max-output 2000"), ("anthropic", "--own on")):
        model = f"{name}-{kind}"
        say(cluster, f"model add {model} --engine {kind} --url https://{kind}.example.com/v1 --served-name theirs --context 256k "
                     f"{setting} --alias {model}-* --detach")
    say(cluster, f"price set {name}-openai --input 0.4 --cached 0.04 --output 1.6 --cache-write 0.5 --long-after 200k --long-input 0.8 --long-output 2.4")
    say(cluster, f"budget set --model {name}-openai --total 2000 --yes")
    say(cluster, f"limit set --model {name}-openai --streams 7")
    say(cluster, f"tenant set {name} --providers on")


def boot(cluster: Cluster, number: int) -> None:
    os.environ["SHOAL_BOOT_ID"] = f"{number:032}"  # ledgers name the machine's
    cluster.up()


def write_models(folder):
    for name, seed in (("first", 4), ("second", 5)):
        TinyModel(seed).write(folder / f"{name}.gguf")
    TinyAdapter(TinyModel(4)).write(folder / "lora")


def count_events(cluster: Cluster, model: str, kind: str) -> int:
    return sum(event["event"] == kind for event in json.loads(say(cluster, f"events {model} --warnings -o json")))


def crash(cluster, model):
    def engines():
        agent = json.loads((cluster.folder / "n1/agent.json").read_text())
        return [one["pid"] for one in agent["engines"] if one["pid"] and one["running"]["replica"].startswith(model)]

    wait_for("the former replica to end", lambda: len(engines()) == 1)
    before = count_events(cluster, model, "crashed")
    cluster.kill(*engines())
    wait_for("its event", lambda: count_events(cluster, model, "crashed") > before)
    wait_for("it to serve again", lambda: any(name.startswith(model) and row["state"] == "ready" for name, row in cluster.rows("replica").items()))


def add_sick_replica(cluster: Cluster) -> None:
    """Of all verdicts, that on crashes needs no sibling."""
    say(cluster, f"model add {WORK}/first.gguf --name sickly --replicas 1")
    for _ in range(3):
        crash(cluster, "sickly")
    wait_for("the verdict", lambda: count_events(cluster, "sickly", "sick"))


def begin_rollout(cluster, name):
    """A model with a tenant's adapter, which was changed, was restarted and has crashed, and whose next version is a canary."""
    say(cluster, f"model add {WORK}/first.gguf --name {name}-rolling --replicas 1")
    say(cluster, f"model add {WORK}/lora --name {name}-adapter --base {name}-rolling --tenant {name}")
    say(cluster, f"model set {name}-rolling --context 128")
    say(cluster, f"model restart {name}-rolling --yes")
    crash(cluster, f"{name}-rolling")
    say(cluster, f"deploy {name}-rolling --path {WORK}/second.gguf --canary 10%,50% --detach")
    wait_for("the canary", lambda: json.loads(say(cluster, f"deploy status {name}-rolling -o json"))["phase"] == "canary")


def run_batch(cluster):
    """Also stores a conversation. Returns what the API then answers, by path."""
    say(cluster, "tenant add batches")
    say(cluster, f"tenant set batches --store-responses {KEEP_S}s")
    reader = copy.copy(cluster)
    reader.api_key = say(cluster, "key create --tenant batches")
    client = openai.OpenAI(base_url=cluster.url, api_key=reader.api_key, max_retries=0)
    lines = [json.dumps({"custom_id": str(count), "method": "POST", "url": "/v1/completions",
                         "body": {"model": "tiny", "prompt": "Fish", "max_tokens": count, "ignore_eos": True}}) for count in (3, 4)]
    file = client.files.create(file=("lines.jsonl", "\n".join(lines).encode()), purpose="batch")
    batch = client.batches.create(input_file_id=file.id, endpoint="/v1/completions", completion_window="24h", metadata={"job": "night"})
    wait_for("the batch", lambda: client.batches.retrieve(batch.id).status == "completed" and counted(cluster, "batches") == 7)
    first = client.responses.create(model="tiny", input="Fish", max_output_tokens=4)
    second = client.responses.create(model="tiny", input="More", max_output_tokens=4, previous_response_id=first.id)
    wait_for("their usage", lambda: counted(cluster, "batches") == 7 + first.usage.output_tokens + second.usage.output_tokens)
    paths = ["/v1/files", "/v1/batches", *(f"/v1/files/{one.id}/content" for one in client.files.list()),
             f"/v1/responses/{first.id}", f"/v1/responses/{second.id}"]
    return {"key": reader.api_key, "answers": {path: reader.get(path)[1] for path in paths}}


@contextlib.contextmanager
def gpu_agent(cluster: Cluster, gpus: FakeGpus) -> Iterator[None]:
    """Runs the agent of the node gpu1, and kills it afterwards."""
    state = cluster.folder
    with subprocess.Popen([cluster.bin / "shoal-worker", "--identity", state / "keys/gpu1.key", "--members", state / "keys/members.json",
                           "--state", state / "gpu1", "--host", "127.0.0.1", "--device", "cuda", "--no-preflight", "--log-level", "error",
                           "--engine-path", f"vllm={scripted_server.install(gpus.folder, 'vllm')}"], env=os.environ | gpus.environment) as agent:
        try:
            wait_for("the node", lambda: cluster.rows("node").get("gpu1", {}).get("state") == "up")
            yield
        finally:
            agent.kill()


def add_gpu_node(cluster: Cluster) -> None:
    """Its agent then ends for good. One of its GPUs has a fatal Xid, one is cordoned, and a replica shares two."""
    state, gpus = cluster.folder, FakeGpus(WORK / "gpus", BIN)
    say(cluster, f"member add --role node --name gpu1 --key={create_identity(cluster, state / 'keys/gpu1.key', 'gpu1')}")
    try:
        with gpu_agent(cluster, gpus):
            say(cluster, f"model add {WORK}/first.gguf --name on-gpus --engine vllm --layout tp=2 --gpu-memory 8GiB --replicas 1")
            say(cluster, "node cordon gpu1 --gpu 6")
            gpus.set(7, xid=48)
            wait_for("the Xid", lambda: "Xid 48" in say(cluster, "node ls"))
    finally:
        for engine in json.loads((state / "gpu1/agent.json").read_text())["engines"]:
            if engine["pid"]:
                cluster.kill(engine["pid"], signal.SIGTERM)
    wait_for("the node to be down", lambda: cluster.rows("node")["gpu1"]["state"] == "down")


def counted(cluster, tenant):
    rows = json.loads(say(cluster, "cost --by tenant --since 2d -o json"))["rows"]
    return sum(row["output_tokens"] for row in rows if row["tenant"] == tenant)


def take_snapshot(cluster):
    """The coordinator alone, asked from an operator's folder: that of `shoal up` would say that the cluster is stopped."""
    state, operator = cluster.folder, copy.copy(cluster)
    operator.folder = WORK / "operator"
    shutil.copytree(state / "keys", operator.folder / "keys")
    with subprocess.Popen([cluster.bin / "shoal-coordinator", "--identity", state / "keys/c1.key", "--members", state / "keys/members.json",
                           "--state", state / "c1", "--snapshot-entries", "16", "--log-level", "error"]) as coordinator:
        try:
            wait_for("a snapshot, for which each read adds an entry",
                     lambda: operator.status() and list(state.glob("c1/snapshot-" + "[0-9a-f]" * 16)), every=0.5)
        finally:
            coordinator.terminate()


def leave_usage_in_the_ledger(cluster, key):
    """The router serves a request while there is no coordinator, and ends."""
    supervisor = json.loads((cluster.folder / "supervisor.json").read_text())["pid"]
    os.kill(supervisor, signal.SIGSTOP)
    cluster.kill(cluster.child("c1"))
    usage = use(cluster, key)
    cluster.kill(cluster.child("r1"), signal.SIGTERM)
    wait_for("the router to end", lambda: not cluster.child("r1"))
    cluster.kill(supervisor)
    return {"tenant": "unreported", "requests": 1, "input_tokens": usage["prompt_tokens"], "output_tokens": usage["completion_tokens"]}


def write(cluster, signer, out):
    cluster.folder.mkdir(mode=0o700)
    (cluster.folder / "up.json").write_text(json.dumps({"coordinators": 1, "nodes": 1, "routers": 1, "coordinator_ports": [PORT]}))
    keep = ["sh", "-c", f'exec "$@" --batches-keep-s {KEEP_S}', "sh"]
    (cluster.folder / "hosts.json").write_text(json.dumps({"r1": {"address": "127.0.0.1", "enter": keep}}))
    boot(cluster, 1)
    say(cluster, "price set tiny --input 100 --cached 10 --output 400")
    say(cluster, f"budget set --alert-url {ALERT_URL} --yes")
    keys = fill(cluster, "early") | add_people(cluster, signer, "early") | add_company(cluster, signer, "early")
    add_providers(cluster, "early")
    for number in range(FOLDS_AFTER_BOOTS):
        cluster.down()
        boot(cluster, 2 + number)
        use(cluster, next(iter(keys)))
    begin_rollout(cluster, "early")
    cluster.down()
    os.environ["SHOAL_CLOCK_AHEAD_S"] = str(FOLDS_AFTER_S + 100)
    cluster.up()
    wait_for("a usage file", lambda: list(cluster.folder.glob("c1/usage/usage-*")))
    wait_for("folded leases", lambda: "(finished)" in say(cluster, "budget show -o json"))
    cluster.down()
    take_snapshot(cluster)
    cluster.up()
    keys |= fill(cluster, "late") | add_people(cluster, signer, "late") | add_company(cluster, signer, "late")
    add_providers(cluster, "late")
    begin_rollout(cluster, "late")
    batches = run_batch(cluster)
    add_gpu_node(cluster)
    add_sick_replica(cluster)
    say(cluster, "model readmit late-rolling/1")
    say(cluster, "tenant add unreported")
    unreported = say(cluster, "key create --tenant unreported")
    answers = {question: lasting(json.loads(say(cluster, f"{question} -o json"))) for question in QUESTIONS}
    for question in ("deploy status early-rolling", "deploy status late-rolling"):
        rollout = json.loads(say(cluster, f"{question} -o json"))
        answers[question] = {key: rollout[key] for key in ("index", "phase", "share")}
    for file in WORK.glob("*-unrevoked.yaml"):
        shutil.copy(file, out)
    (out / "fleet.yaml").write_text(cluster.shoal("export").stdout)
    public = create_identity(cluster, out / "backup.key", "backup")
    cluster.shoal("backup", out / "state.backup", f"--for={public}")
    ledger = leave_usage_in_the_ledger(cluster, unreported)
    (out / "known.json").write_text(json.dumps({"keys": keys, "ledger": ledger, "answers": answers, "batches": batches}) + "\n")


def main(release):
    out = ROOT / ("tests/releases" if release in COMMITS else "build/releases") / release
    out.mkdir(parents=True)
    (WORK / "source").mkdir(parents=True)
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", MODEL, "--type", "Q8_0", "--seed", "3"], check=True)
    shutil.copy(MODEL, WORK / "source")
    write_models(WORK)
    cluster = Cluster(WORK / "state", MODEL, "--nodes", 1, "--coordinators", 1, "--router-label", "region=eu")
    if release in COMMITS:
        cluster.bin = Path(subprocess.check_output([ROOT / "tests/older", release], text=True).strip()) / "bin"
    try:
        with people.Signer() as signer:
            write(cluster, signer, out)
    finally:
        cluster.shoal("down", check=False)
    subprocess.run(["tar", "-C", WORK, "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--exclude=logs", "--exclude=jobs",
                    "--exclude=*lock", "--exclude=supervisor.json", "--exclude=preflight.log", "--exclude=*.gguf", "--exclude=people.yaml",
                    "-cJf", out / "state.tar.xz", "state"], check=True)
    shutil.rmtree(WORK)


if __name__ == "__main__":
    main(sys.argv[1])
