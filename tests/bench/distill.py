"""How much more often a student agrees with its teacher after `shoal distill` on one narrow task, and what that costs.

    tests/bench/distill.py STUDENT TEACHER [--prompts N] [-- more options of shoal distill]

The task is the first reply to a shop's support ticket. The tickets are put together from the parts below, so held-out ones
are new combinations of parts that the student has seen. Times are processor time, which a busy machine changes little.
"""

import argparse
import json
import os
import random
import resource
import subprocess
import tempfile
from pathlib import Path

SYSTEM = "You are a shop's support agent. Reply briefly."
NAMES = "Ana Ben Chloe Dev Elif Frank Grace Hugo Ines Jon Kira Liam Mei Noah Olga Priya".split()
PRODUCTS = ("kettle, desk lamp, backpack, keyboard, rain jacket, blender, office chair, watch, tent, printer, frying pan, "
            "monitor, bicycle helmet, toaster, camera, suitcase, speaker, drill, mattress, phone case").split(", ")
PROBLEMS = [
    "My {product} arrived broken.", "The {product} I ordered {days} days ago has not arrived.",
    "I was charged twice for my {product}.", "You sent me a {other} instead of a {product}.",
    "My {product} broke after {days} days.", "The {product} is the wrong colour.",
    "A part is missing from the {product}.", "I returned the {product} {days} days ago and have no refund.",
    "The {product} is smaller than advertised.", "I ordered a {product} by mistake.",
    "My discount code did not work for the {product}.", "The {product} went to my old address.",
]
WISHES = ["What can I do?", "I want my money back.", "Can you replace it?", "Please help.", "This is urgent!",
          "Who can I talk to?", "I am very disappointed.", "How long will it take to fix this?"]


def ticket(rng: random.Random) -> dict:
    product, other = rng.sample(PRODUCTS, 2)
    problem = rng.choice(PROBLEMS).format(product=product, other=other, days=rng.randrange(3, 30))
    return {"system": SYSTEM, "prompt": f"{problem} {rng.choice(WISHES)} {rng.choice(NAMES)}"}


def processor_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("student")
    parser.add_argument("teacher")
    parser.add_argument("more", nargs="*", help="options of shoal distill, after --")
    parser.add_argument("--prompts", type=int, default=1000)
    parser.add_argument("--folder", type=Path, help="where the tickets and the adapter stay (default: nowhere)")
    args = parser.parse_intermixed_args()
    shoal = Path(os.environ.get("SHOAL_BIN", "build/release/bin")) / "shoal"
    with tempfile.TemporaryDirectory() as temporary:
        folder, rng = args.folder or Path(temporary), random.Random(1)
        (folder / "tickets.jsonl").write_text("".join(json.dumps(ticket(rng)) + "\n" for _ in range(args.prompts)))
        common = [shoal, "distill", args.student, "--teacher", args.teacher, "--prompts", folder / "tickets.jsonl",
                  "--max-tokens", "48", *args.more]
        # An export under the adapter's name leaves the teacher's answers for the training, so each has its own time.
        subprocess.run([*common, "--export", folder / "tickets", "--keep"], check=True)
        teacher_s = processor_s()
        subprocess.run([*common, "-o", folder / "tickets"], check=True)
    print(f"Processor time: {teacher_s:.0f} s for the teacher, {processor_s() - teacher_s:.0f} s for the student")


if __name__ == "__main__":
    main()
