"""adapters: what LoRA adapters cost, how a cluster takes many, and whether their log-probabilities are PEFT's.

    .venv/bin/python tests/bench/adapters.py steps MODEL [--rank N] [--threads N]
    .venv/bin/python tests/bench/adapters.py many
    .venv/bin/python tests/bench/adapters.py peft FOLDER --python VENV/bin/python

steps: bench_adapters with a random adapter on all seven products of a Llama, and with one on q and v.
many: 100 adapters are added to one running replica of a seeded model, and 16 of them stream at once.
peft: PEFT makes adapters for a Hugging Face folder, saves them, and answers a prompt; VENV has peft and torch.
SHOAL_BIN names the programs.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import openai

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import BIN, Cluster  # noqa: E402
from tests.e2e.streams import run, until  # noqa: E402
from tests.support.tiny_adapter import TinyAdapter  # noqa: E402
from tests.support.tiny_model import TinyModel  # noqa: E402

REGISTERED, AT_ONCE, TOKENS = 100, 16, 400
PEFT = """
import json, sys, peft, torch, transformers
folder, out = sys.argv[1:]
ids = transformers.AutoTokenizer.from_pretrained(folder)("The small fish swim together through the", return_tensors="pt").input_ids
for name, config in {"plain": dict(target_modules="all-linear"), "rslora": dict(target_modules=["q_proj", "k_proj"], use_rslora=True),
                     "patterns": dict(target_modules="all-linear", rank_pattern={"v_proj": 3}, alpha_pattern={"up_proj": 40})}.items():
    torch.manual_seed(1)
    base = transformers.AutoModelForCausalLM.from_pretrained(folder, dtype=torch.float32)
    model = peft.get_peft_model(base, peft.LoraConfig(r=8, lora_alpha=16, **config)).eval()
    with torch.no_grad():
        for key, weight in model.named_parameters():
            if "lora_B" in key:
                weight.normal_(std=0.02)
        model.save_pretrained(f"{out}/{name}")
        answer = model.generate(input_ids=ids, max_new_tokens=16, do_sample=False)
        tops = lambda: model(answer).logits[0, ids.shape[1] - 1:-1].log_softmax(-1).topk(3).values.tolist()
        adapted = tops()
        with model.disable_adapter():
            print(json.dumps({"name": name, "prompt": ids[0].tolist(), "tops": adapted, "of_base": tops()}))
"""


def steps(options: argparse.Namespace, folder: Path) -> None:
    shape = json.loads(subprocess.check_output([BIN / "shoal", "show", options.model, "-o", "json"]))
    dim, q, kv, ffn = shape["hidden"], shape["heads"] * shape["head_dim"], shape["kv_heads"] * shape["head_dim"], options.ffn
    products = {"self_attn.q": (q, dim), "self_attn.k": (kv, dim), "self_attn.v": (kv, dim), "self_attn.o": (dim, q),
                "mlp.gate": (ffn, dim), "mlp.up": (ffn, dim), "mlp.down": (dim, ffn)}
    for title, names in ("all products", list(products)), ("q and v", ["self_attn.q", "self_attn.v"]):
        model = SimpleNamespace(tensors={f"model.layers.{layer}.{name}_proj.weight": SimpleNamespace(shape=products[name])
                                         for layer in range(shape["layers"]) for name in names})
        for kind in "BF16", "F32":
            print(f"rank {options.rank}, {title}, {kind}", flush=True)
            adapter = TinyAdapter(model, rank=options.rank, alpha=1).write(folder / "adapter", kind)
            subprocess.run([BIN / "bench_adapters", "-t", str(options.threads), options.model, adapter], check=True)


def many(_: argparse.Namespace, folder: Path) -> None:
    def requests(numbers: range, tokens: int) -> list[dict[str, object]]:
        return [{"model": f"a{i}", "prompt": "The small fish", "max_tokens": tokens, "temperature": 0, "ignore_eos": True, "stream": True}
                for i in numbers]

    async def watch(*_: object) -> None:
        await until("all in one batch", lambda: cluster.metric("shoal_replica_own_begun") == AT_ONCE)

    model = TinyModel(3)
    model.write(folder / "base.gguf")
    fleet = {f"a{i}": {"path": str(TinyAdapter(model, i + 1).write(folder / f"a{i}")), "base": "base"} for i in range(REGISTERED)}
    (folder / "fleet.json").write_text(json.dumps({"models": fleet}))
    cluster = Cluster(folder / "cluster", folder / "base.gguf", "--nodes", 1, "--replicas", 1, "--coordinators", 1).up()
    try:
        engine, began = cluster.engine("n1"), time.monotonic()
        cluster.shoal("apply", folder / "fleet.json")
        print(f"{REGISTERED} adapters added in {time.monotonic() - began:.1f} s")
        print(f"{len(set(run(cluster, requests(range(REGISTERED), 24)).texts))} different answers of {REGISTERED} asked at once")
        batch = requests(range(AT_ONCE), TOKENS)
        together, alone = run(cluster, batch, watch).texts, [run(cluster, [one]).texts[0] for one in batch]
        print(f"{sum(a == b for a, b in zip(together, alone))} of {AT_ONCE} in one batch answer as they do alone")
        print(f"held: {cluster.metric('shoal_replica_adapters'):.0f}; engine restarted: {cluster.engine('n1') != engine}")
    finally:
        cluster.down()


def peft(options: argparse.Namespace, folder: Path) -> None:
    lines = subprocess.check_output([options.python, "-c", PEFT, options.model, folder], text=True).splitlines()
    cluster = Cluster(folder / "cluster", options.model, "--nodes", 1, "--replicas", 1, "--coordinators", 1, "--kv-type", "f32").up()
    try:
        client = openai.OpenAI(base_url=cluster.url, api_key=cluster.api_key)
        for case in map(json.loads, lines):
            cluster.shoal("model add", folder / case["name"], "--base", cluster.model_name)
            answer = client.completions.create(model=case["name"], prompt=case["prompt"], max_tokens=len(case["tops"]), temperature=0,
                                               logprobs=5).model_dump()["choices"][0]["logprobs"]["top_logprobs"]
            tops = np.array([sorted(top.values(), reverse=True)[:3] for top in answer])
            print(f"{case['name']}: off by at most {np.abs(tops - case['tops']).max():.1e}; "
                  f"from the base's by {np.abs(tops - case['of_base']).max():.1f}")
    finally:
        cluster.down()


def main() -> None:
    modes = {"steps": steps, "many": many, "peft": peft}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=modes)
    parser.add_argument("model", type=Path, nargs="?")
    parser.add_argument("--rank", type=int, default=16)
    parser.add_argument("--ffn", type=int, default=1536, help="the model's intermediate size")
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument("--python", default=sys.executable)
    options = parser.parse_args()
    if options.model is None and options.mode != "many":
        parser.error(f"{options.mode} needs a model")
    with tempfile.TemporaryDirectory() as folder:
        modes[options.mode](options, Path(folder))


if __name__ == "__main__":
    main()
