"""quantize: the files of `shoal quantize` beside llama-quantize's with an importance matrix, judged by llama-perplexity, and
the figures of `shoal eval` beside llama-perplexity's.

    .venv/bin/python tests/bench/quantize.py F16.gguf FOLDER [--types TYPE ...] [--max-kl X] [--chunks N] [--no-judge]

Both tools calibrate on the same part of WikiText-2. Files are judged on another part of it, and on MT-bench's questions and
reference answers. The texts are from the shared data. FOLDER keeps every file and log, and a step whose log is there is not
run again: start with an empty one after a change. SHOAL_BIN names the programs.
"""

import argparse
import gzip
import json
import re
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tests.e2e.cluster import BIN  # noqa: E402
from tests.support.shared_data import shared  # noqa: E402

CALIBRATION = slice(600_000, 636_000)  # characters; about 8,700 tokens
TEXTS = ("wiki", "answers")


@dataclass
class File:
    name: str
    path: Path
    seconds: float  # to make it, with calibration
    peer: "File | None" = None  # llama-quantize's of the same type and calibration


class Steps:
    def __init__(self, model: Path, folder: Path, chunks: int) -> None:
        fetch = subprocess.run([ROOT / "tools/fetch-engine", "llama.cpp"], stdout=subprocess.PIPE, text=True, check=True)
        self.llama = Path(fetch.stdout.splitlines()[-1]).parent
        self.model, self.folder, self.chunks = model.resolve(), folder, chunks

    def run(self, name: str, *command: object, result: str = "") -> tuple[str, float]:
        """The command's output, and its seconds. llama.cpp's programs may exit before they have printed their `result`."""
        log = self.folder / f"{name}.log"
        if not log.exists():
            print(name, file=sys.stderr, flush=True)
            begun = time.monotonic()
            done = subprocess.run([str(word) for word in command], cwd=self.folder, capture_output=True, text=True,
                                  errors="replace", check=False)
            if done.returncode != 0 or result not in done.stderr + done.stdout:
                sys.exit(f"{name} failed:\n{done.stderr}")
            log.write_text(f"{time.monotonic() - begun:.1f}\n{done.stderr}{done.stdout}")
        seconds, output = log.read_text().split("\n", 1)
        return output, float(seconds)

    def ours(self, name: str, *options: object) -> File:
        stem = re.sub(r"\W+", "-", name)
        seconds = self.run(stem, BIN / "shoal", "quantize", self.model, "-o", f"{stem}.gguf", *options)[1]
        return File(name, self.folder / f"{stem}.gguf", seconds)

    def theirs(self, kind: str) -> File:
        seconds = self.run("imatrix", self.llama / "llama-imatrix", "-m", self.model, "-f", "calibration.txt", "-b", 512,
                           "--no-ppl", "-o", "imatrix.gguf")[1]
        seconds += self.run(f"llama-{kind}", self.llama / "llama-quantize", "--imatrix", "imatrix.gguf", self.model,
                            f"llama-{kind}.gguf", kind)[1]
        return File(f"llama-quantize {kind}", self.folder / f"llama-{kind}.gguf", seconds)

    def perplexity(self, text: str) -> float:
        """The original's. Its logits are kept for `judge`."""
        output = self.run(f"logits-{text}", self.llama / "llama-perplexity", "-m", self.model, "-f", f"{text}.txt", "-b", 512,
                          "-t", 1, "--chunks", self.chunks, "--kl-divergence-base", f"{text}.logits", result="Final estimate")[0]
        return float(re.findall(r"Final estimate: PPL = ([\d.]+)", output)[0])

    def judge(self, file: File, text: str) -> dict[str, float]:
        self.perplexity(text)
        output = self.run(f"{file.path.stem}-{text}", self.llama / "llama-perplexity", "-m", file.path.name, "-b", 512, "-t", 1,
                          "--kl-divergence-base", f"{text}.logits", "--kl-divergence", result="Same top p:")[0]
        labels = {"perplexity": r"Mean PPL\(Q\)", "kl": "Mean +KLD", "top1": "Same top p"}
        figures = {name: float(re.findall(rf"{label} *: *(-?[\d.]+)", output)[0]) for name, label in labels.items()}
        return {**figures, "top1": figures["top1"] / 100}

    def evaluate(self, file: File, text: str) -> dict[str, float]:
        output = self.run(f"eval-{file.path.stem}-{text}", BIN / "shoal", "eval", file.path.name, "--against", self.model,
                          "--text", f"{text}.txt", "--chunks", self.chunks, "--threads", 1, "-o", "json")[0]
        figures: dict[str, float] = json.loads(output.splitlines()[-1])
        return figures


def write_texts(folder: Path) -> None:
    def records(name: str) -> dict[int, str]:
        return {json.loads(line)["question_id"]: line for line in shared(f"prompts/{name}").read_text().splitlines()}

    wiki = gzip.decompress(shared("prompts/wikitext-2-test.txt.gz").read_bytes()).decode()
    questions = records("mt_bench_question.jsonl")
    answers = [json.loads(questions[key])["turns"][0] + "\n" + json.loads(line)["choices"][0]["turns"][0]
               for key, line in records("mt_bench_gpt4_reference.jsonl").items()]
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "calibration.txt").write_text(wiki[CALIBRATION])
    (folder / "wiki.txt").write_text(wiki[:CALIBRATION.start])
    (folder / "answers.txt").write_text("\n\n".join(answers))


def print_files(steps: Steps, files: list[File]) -> None:
    print(f"{'file':38}{'MB':>7}{'s':>6}" + "".join(f"{'KL, ' + text:>14}{'ratio':>7}{'top-1':>8}" for text in TEXTS))
    for file in files:
        row = f"{file.name:38}{file.path.stat().st_size / 1e6:7.1f}{file.seconds:6.0f}"
        for text in TEXTS:
            figures = steps.judge(file, text)
            ratio = f"{figures['kl'] / steps.judge(file.peer, text)['kl']:.2f}" if file.peer else ""
            row += f"{figures['kl']:14.4f}{ratio:>7}{figures['top1']:8.1%}"
        print(row, flush=True)


def print_agreement(steps: Steps, file: File) -> None:
    ours = steps.evaluate(file, "wiki")
    theirs = {"reference_perplexity": steps.perplexity("wiki"), **steps.judge(file, "wiki")}
    print(f"\n{file.name + ', wiki':38}{'shoal eval':>12}{'llama-perplexity':>18}{'difference':>12}")
    for name, value in theirs.items():
        print(f"{name:38}{ours[name]:12.4f}{value:18.4f}{ours[name] / value - 1:+12.2%}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", type=Path)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--types", nargs="+", default=["Q4_0", "Q4_K_M"], help="the first is also made without that text")
    parser.add_argument("--max-kl", type=float, help="also make a file with this bound")
    parser.add_argument("--chunks", type=int, default=8, help="of 512 tokens, of each text that is judged on")
    parser.add_argument("--no-judge", action="store_true", help="only make the files, which is the part that is timed")
    options = parser.parse_args()
    write_texts(options.folder)
    steps = Steps(options.model, options.folder, options.chunks)
    files = []
    for kind in options.types:
        theirs, ours = steps.theirs(kind), steps.ours(f"shoal {kind}", "--type", kind, "--text", "calibration.txt")
        ours.peer = theirs
        files += [theirs, ours]
    files.append(steps.ours(f"shoal {options.types[0]}, built-in text", "--type", options.types[0]))
    files.append(steps.ours(f"shoal {options.types[0]}, quick", "--type", options.types[0], "--quick"))
    if options.max_kl is not None:
        files.append(steps.ours(f"shoal max-kl {options.max_kl}, built-in text", "--max-kl", options.max_kl))
    if not options.no_judge:
        print_files(steps, files)
        print_agreement(steps, files[0])


if __name__ == "__main__":
    main()
