"""The manual: every example works as pasted and prints what the page says, links resolve, searches find their pages, and the
generated pages are current.

One cluster of the demo model lives in a home of its own, as `shoal up` makes it there. What can't be run here stands in
ELSEWHERE, with the reason: a new example has to work, or to have one.
"""

import json
import os
import re
import subprocess
import sys
import urllib.request

import pytest

from docs.generate.metrics import metrics
from tests.e2e.cluster import BIN, ROOT
from tests.support.examples import examples

ELSEWHERE = {
    "shoal preflight --fabric": "tests/rdma does, on a machine with an RDMA port",
    "tools/quickstart": "run on a bare Debian by tools/test",
    "# ~/.codex/config.toml": "test_coding_agents does",
    "mkdir -p ~/.codex": "likewise",
    'eval "$(shoal env --claude': "likewise",
    "shoal preflight --for": "its verdict depends on the machine; test_preflight does",
    "tools/deps": "tools/test does",
    "tools/reference": "test_generated_pages_are_current does",
    "shoal up --layout": "test_group_chain runs clusters of these layouts",
    "pip install onnxruntime": "test_onnx does with tiny graphs, and test_onnx_models with this model",
    "shoal model add sentence-transformers/": "test_retrieval does, with PostgreSQL",
    "pip install openai 'psycopg": "likewise",
    "shoal up --engine": "tests/engines does with the real servers, and test_engine_settings with stand-ins for GPUs",
    "shoal model add Qwen/Qwen3.6-35B-A3B": "likewise",
    "shoal model add Qwen/Qwen3-235B-A22B": "test_engine_stages does, with the scripted server",
    "shoal model set glm --engine-env": "tests/engines/test_sglang.py does, with the real server",
    "shoal down && shoal up --listen": "test_listen does, in a network of its own",
    "shoal down && shoal up --advertise": "test_growing does",
    'psql "$DATABASE_URL"': "test_from_litellm does",
    "shoal model add rented": "test_hosted does, with an imitation of a provider",
    "shoal price set rented": "likewise",
    "shoal model set qwen3-coder --fallback": "likewise",
    "hash=$(shoal key hash": "test_listen does",
    "# /etc/systemd/system/shoal-up": "tests/fleet/test_first_steps.py boots with it",
    "shoal up --nodes 3 --roles": "test_roles does",
    "shoal model add moonshotai/Kimi-K3": "test_passing does, with the scripted server",
    "shoal model add Qwen/Qwen3-32B --engine vllm --layout tp=2 --replicas 8 --kv": "test_kv_transfer does, with the scripted server",
    "shoal model add HuggingFaceTB/SmolVLM": "test_images does, with the scripted server",
    'eval "$(shoal login': "test_sign_in does, with a provider",
    "shoal token create --role operator --name api": "likewise",
    "shoal person ls": "likewise",
    "api=https://keys": "likewise",
    "issuers:": "test_people applies such fleet files",
    "tenants:": "likewise",
    "shoal join --cluster": "test_grammar does",
    "shoal context set": "likewise",
    "shoal bench --url": "test_bench does, with servers of its own",
    "export OPENAI_BASE_URL=http://gpu1": "likewise",
    "shoal bench --find": "takes many minutes; test_bench has a search with short steps",
    "k6 run": "test_bench runs k6 and Locust",
    "chaos/lab": "test_lab does, where there are namespaces",
    "chaos/fleet": "tests/fleet does, on hosts that boot",
    "build/dev/bin/place-check": "tools/test does, among the unit tests",
    "chaos/simulate": "takes minutes; test_simulated_cluster plays fixed seeds",
    "tests/cluster/plant.py": "builds a copy of the tree; the part planted runs it",
    "build/dev/bin/test_waiting_": "tools/test does, among the unit tests",
    "tests/conformance/compare-with": "needs the real servers; the part conformance plays fewer seeds",
    "tools/test tests/engines/": "needs the real servers; the part engines runs it",
    "chaos/degrade": "takes minutes; test_degrade makes a short run",
    "chaos/soak": "takes minutes; test_soak plays a short script",
    "cpack --config": "tests/fleet does, on hosts that boot",
    "tools/deps --arm64": "tests/arm64 packs the build of the preset arm64",
    "kubectl ": "tests/fleet/test_kubernetes.py does, with a real API server",
    "helm ": "tests/fleet/test_helm.py does, with a real kubelet",
    "# values.yaml": "likewise",
    "cp /usr/share/shoal/slurm": "tests/fleet/test_slurm.py does",
    "ansible-": "tests/fleet does",
    "ssh h1": "tests/fleet does",
    "# inventory.yml": "tests/fleet has such a file",
    "shoal model add /srv/models/qwen3-8b.gguf": "test_swarm has such nodes, and test_supply such sources",
    "shoal model add Qwen/Qwen3-32B --replicas 10": "test_storage does, with tiny models",
    "# /etc/shoal/environment": "test_storage_servers gives agents these variables",
    "shoal model set qwen3-8b --path": "test_changing_models does, with tiny models",
    "shoal capacity llama-8b": "test_capacity does, with a tiny model",
    "shoal model set qwen3-8b --replicas 1..8": "test_scaling does, with a tiny model",
    "shoal model set qwen3-8b --replicas 0..2 --keep-warm": "test_warm does, with the scripted server",
    "shoal simulate scale --trace": "test_simulate does, with a trace of its own",
    "shoal deploy qwen3-8b": "test_rollouts does, with tiny models",
    "shoal deploy coder": "tests/engines/test_rollout_costs.py does, with real servers",
    "shoal backup up.backup": "tests/fleet/test_growing_up.py does",
    "shoal advise coder": "tests/bench/cheaper/advice.py does, with real servers",
    "shoal model set coder --kv-host-memory": "test_cheaper does, with the scripted server",
    "shoal workload --from-cluster coder": "likewise",
    "shoal model set qwen3-8b --replicas 0..8 --schedule": "likewise",
    "shoal model set qwen3-8b --draft": "test_speculation does, with tiny models",
    "shoal model set qwen3-8b --speculation": "likewise",
    "shoal eval qwen3-8b.gguf --attention": "test_sparse_attention does, with a tiny model",
    "shoal model add ./support-lora": "test_adapters_served does, with tiny models",
    "shoal deploy support": "test_adapters_served does",
    "shoal model set qwen3-8b --engine-arg=--enable-lora": "test_adapters_served does, with the scripted server",
    "shoal distill": "test_distill does, with tiny models",
    "shoal quantize ./small --adapter": "likewise",
    "shoal identity /etc/shoal": "test_members makes such a cluster",
    '{"cluster_id"': "test_members writes such a file",
    "shoal token create --role node > node.token  ": "test_members joins hosts by tokens",
    "shoal node drain n1 --stay": "test_nodes does, without a reboot",
    "#!/bin/sh": "a power program: test_idle has one that stops and starts agents",
    "shoal member rotate /etc/shoal": "test_members does, with key files elsewhere",
    "shoal coordinator remove c2": "test_coordinators replaces all of them",
    "shoal budget release": "needs a ledger that is lost: test_budgets",
    '{"event": "budget"': "unit.coordinator.alerts compares such bodies",
    "shoal node cordon n1 --gpu": "test_gpu_health does, on the stand-in driver",
    "shoal model set embedder --gpu-memory": "likewise",
    "shoal selftest": "test_selftest does, with the scripted server",
    "tools/gpu-check": "needs CUDA's compiler, and a GPU",
    "cp packaging/monitoring": "needs Prometheus; lint.alerts checks the files",
    "cp /usr/share/shoal/proxies": "test_proxies runs NGINX and HAProxy with these files",
    "# comments begin with #": "a file of options, which test_service has for each program",
    "models:": "a fleet's file: test_apply plans it",
    "shoal-router --config": "test_service checks such files",
    "shoal-coordinator --identity KEY": "test_backup has `shoal restore` run it",
    "systemctl stop shoal-coordinator": "test_backup takes these steps, without systemd",
}
# What a reader searches for, and the page that answers.
SEARCHES = {
    "quorum": "members", "rate limit": "rate-limits", "budget": "budgets", "prefix cache": "caching",
    "response cache": "caching", "TTFT": "sizing", "load shedding": "rate-limits", "mTLS": "tls",
    "rolling upgrade": "upgrade", "backup": "backup", "tensor parallel": "parallelism", "disaggregation": "parallelism",
    "vLLM": "engines", "speculative decoding": "speculation",
}
SLOW_PAGES = {"evaluating", "load-testing", "quantizing", "speculation", "tools"}  # 10 s or more
JOINED_QUICK = {"alerts", "backup", "budgets", "console", "contexts", "distilling", "fleet-file", "members", "power",
                "rate-limits", "regions", "tenants"}
GUIDE_WORDS_MAX, ALL_GUIDES_WORDS_MAX, BENCHMARKS_WORDS_MAX = 2000, 53_000, 4000
GUIDES = sorted((ROOT / "docs/guides").rglob("*.md"))
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]


def is_output(example):
    return example.before.rstrip(":").endswith("prints")


def runnable(page):
    """The page's commands and what they print. Benchmarks take minutes and need other projects' programs."""
    return [example for example in examples(page)
            if page.name != "BENCHMARKS.md" and not example.first.startswith(tuple(ELSEWHERE))
            and (is_output(example) or example.language not in ("text", "mermaid"))]


def name_of(page):
    return str(page.relative_to(ROOT))


def prose(page):
    return re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.M | re.S)


def anchors(page):
    """As forges make them of headings."""
    return {re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in re.findall(r"^#+ (.*)", prose(page), re.M)}


def links(page):
    """The relative ones, as (file, anchor)."""
    found = [target.partition("#") for target in re.findall(r"\]\(([^)\s]+)\)", prose(page)) if "://" not in target]
    return [((page.parent / path).resolve() if path else page, anchor) for path, _, anchor in found]


def test_links_and_anchors_resolve():
    known = {page: anchors(page) for page in PAGES}
    assert not [f"{name_of(page)}: {os.path.relpath(path, ROOT)}#{anchor}" for page in PAGES for path, anchor in links(page)
                if not path.exists() or (anchor and anchor not in known.get(path, ()))]


def test_pages_that_other_files_name_exist():
    named = subprocess.run(["grep", "-rIohE", "--exclude=selftest.py", r"docs/(guides/([a-z]+/)?|reference/|internals/|decisions/|[A-Z])[a-zA-Z0-9_-]+\.md",
                            *(path for path in ROOT.iterdir() if path.name not in ("build", ".venv", ".git"))],
                           capture_output=True, text=True, check=True).stdout.split()
    assert not {name for name in named if not (ROOT / name).exists()}


def test_every_page_is_in_an_index():
    listed = {path for index in ("README.md", "docs/README.md", "docs/decisions/README.md") for path, _ in links(ROOT / index)}
    assert {name_of(page) for page in PAGES if page not in listed} == {"README.md"}


@pytest.mark.parametrize("term", SEARCHES)
def test_a_search_finds_its_page(term):
    """Both in the page itself, and in its row of the index."""
    (link,) = [f"({page.relative_to(ROOT / 'docs')})" for page in GUIDES if page.stem == SEARCHES[term]]
    (row,) = [line for line in (ROOT / "docs/README.md").read_text().split("\n") if line.startswith("|") and link in line]
    assert term.lower() in row.lower() and term.lower() in prose(ROOT / "docs" / link.strip("()")).lower()


def test_guides_are_short_and_begin_with_the_command():
    assert sum(len(page.read_text().split()) for page in GUIDES) <= ALL_GUIDES_WORDS_MAX, "merge or tighten"
    assert len((ROOT / "docs/BENCHMARKS.md").read_text().split()) <= BENCHMARKS_WORDS_MAX, "drop a measurement that nobody decides by"
    for page in GUIDES:
        first = examples(page)[0]
        assert len(page.read_text().split()) <= GUIDE_WORDS_MAX, f"{name_of(page)}: split it by task"
        assert first.line <= 7 and first.language in ("sh", "python"), f"{name_of(page)}: the command comes first"


def test_only_the_upgrade_guide_speaks_of_releases():
    assert [page.stem for page in GUIDES if re.search(r"(?i)format.level|(?<![\w.])0\.[1-9]\.0\b", page.read_text())] == ["upgrade"]


@pytest.mark.outside
def test_the_site_builds_without_warnings_and_its_search_has_every_guide(tmp_path):
    subprocess.run([sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", tmp_path], cwd=ROOT, check=True)
    found = {entry["location"] for entry in json.loads((tmp_path / "search/search_index.json").read_text())["docs"]}
    assert found >= {"SECURITY.html", *(str(page.relative_to(ROOT / "docs").with_suffix(".html")) for page in GUIDES)}


def test_generated_pages_are_current():
    done = subprocess.run([sys.executable, ROOT / "tools/reference", "--check", "--bin", BIN], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def make_home(tmp_path_factory, demo_model):
    """Where everything lies as the pages have it, and the environment of a shell there."""
    home = tmp_path_factory.mktemp("home")
    (home / ".cache/shoal/models").mkdir(parents=True)
    for path in (home / "model.gguf", home / ".cache/shoal/models" / demo_model.name):
        path.symlink_to(demo_model)
    (home / "report.txt").write_text("The harbour was closed on Monday. All boats stayed in port until the storm was over.\n")
    hub = home / ".cache/huggingface/hub/models--Qwen--Qwen3-0.6B"  # another model, under the name that the guides use
    (hub / "refs").mkdir(parents=True)
    (hub / "refs/main").write_text("c" * 40)
    (hub / "snapshots").mkdir()
    subprocess.run([sys.executable, ROOT / "tests/support/tiny_model.py", hub / "snapshots" / ("c" * 40)], check=True,
                   stdout=subprocess.DEVNULL)
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "SHOAL_", "HF_"))}
    environment = {**kept, "HOME": str(home), "PATH": f"{BIN}:{os.environ['PATH']}", "HF_HUB_OFFLINE": "1",
                   "SHOAL_FIRST_PORT": os.environ["SHOAL_FIRST_PORT"]}
    return home, environment


@pytest.fixture(scope="module")
def home(tmp_path_factory, demo_model):
    home = make_home(tmp_path_factory, demo_model)
    yield home
    run("shoal down", *home)


@pytest.fixture(scope="module")
def joined(tmp_path_factory, demo_model):
    """A home that has only an operator's key, to a second cluster."""
    host, home = (make_home(tmp_path_factory, demo_model) for _ in range(2))
    try:
        token = run("shoal up >&2; shoal token create --role operator --name dave", *host).strip()
        run(f"shoal join --cluster main '{token}'; shoal context use main; shoal context set -m smollm2-135m-instruct", *home)
        yield host, home
    finally:
        run("shoal down", *host)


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


def test_the_readme_finds_shoal_where_quickstart_links_it(home):
    folder, environment = home
    run('shoal up; mkdir -p ~/.local/bin; ln -s "$(command -v shoal)" ~/.local/bin', *home)
    play(ROOT / "README.md", folder, {**environment, "PATH": "/usr/bin:/bin"})


@pytest.mark.timeout(600)  # all of a page's examples together; each has its own 120 s
@pytest.mark.parametrize("page", [pytest.param(page, marks=pytest.mark.long if page.stem in SLOW_PAGES else ())
                                  for page in PAGES if runnable(page)], ids=name_of)
def test_examples(home, page):
    run("shoal up", *home)  # another page may have left an engine starting
    play(page, *home)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("page", [pytest.param(page, marks=() if page.stem in JOINED_QUICK else pytest.mark.long)
                                  for page in GUIDES if runnable(page) and page.stem != "tls"], ids=name_of)
def test_examples_from_a_joined_home(joined, page):
    """Without the lines that are for the machine of `shoal up`, as all of tls.md is."""
    host, home = joined
    run("shoal up", *host)
    play(page, *home, without=r"^(shoal (up|down|restore)|kill)\b.*")


def play(page, folder, environment, without=r"\Z"):
    said = None
    for example in runnable(page):
        if is_output(example):
            assert said == example.text + "\n"
        elif example.language == "python":
            said = run(example.text, folder, {**environment, **variables(folder, environment)}, [sys.executable])
        else:
            said = run(re.sub(without, "", example.text, flags=re.M), folder, environment)


def test_the_reference_has_every_metric_that_a_cluster_serves(home):
    """The page is made from the source's text: the programs say whether that was read rightly."""
    folder, environment = home
    run('shoal up; shoal chat --max-tokens 1 Hello', folder, environment)
    documented, served = metrics(), set()
    for group in json.loads((folder / ".local/state/shoal/metrics.json").read_text()):
        with urllib.request.urlopen(f"http://{group['targets'][0]}/metrics", timeout=30) as response:
            text = response.read().decode()
        for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.M):
            assert name in documented and documented[name].kind == kind, name
            for labels in re.findall(rf"^{name}(?:_count)?([{{ ].*)", text, re.M):
                assert tuple(re.findall(r'(\w+)="', labels)) == documented[name].labels, name
            served.add(documented[name].room)
    assert served == {"router", "coordinator", "worker", "base"}


def test_the_first_week_is_whole_and_all_of_it_is_run() -> None:
    page = ROOT / "docs/guides/start/getting-started.md"
    lines = page.read_text().split("\n")
    begin, end = [number for number, line in enumerate(lines, 1) if line.startswith("## ")][:2]
    week = [example for example in examples(page) if begin < example.line < end]
    assert lines[begin - 1] == "## The first week" and all(example in runnable(page) for example in week)
    for command in ("model add", "key create", "budget set", "cost", "node drain", "backup", "up"):
        assert any(f"shoal {command} " in f"{line} " for example in week for line in example.text.split("\n")), command
