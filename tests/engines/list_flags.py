"""Prints the flags and variables of a server as a line of JSON. Run it with that server's Python: list_flags.py vllm|sglang."""

import argparse
import importlib
import json
import re
import sys
from pathlib import Path


def flags_of(kind: str) -> list[str]:
    if kind == "vllm":
        serve = importlib.import_module("vllm.entrypoints.cli.serve")
        parser = serve.make_arg_parser(serve.FlexibleArgumentParser())
    else:
        parser = argparse.ArgumentParser()
        importlib.import_module("sglang.srt.server_args").ServerArgs.add_cli_args(parser)
    return list(vars(parser)["_option_string_actions"])  # which has the hidden spellings, too


def declared_variables(kind: str) -> list[str]:
    if kind == "vllm":
        return list(importlib.import_module("vllm.envs").environment_variables)
    environ = importlib.import_module("sglang.srt.environ")
    return [name for name, field in vars(environ.Envs).items() if isinstance(field, environ.EnvField)]


def undeclared_variables(kind: str) -> list[str]:
    """Variables with the server's own prefix that it reads directly, outside its tests, benchmarks and image generator."""
    package = Path(importlib.import_module(kind).__path__[0])
    read = re.compile(rf'(?:getenv|environ\.get|_env_var)\(\s*"({kind.upper()}_\w+)"')
    paths = [path for path in package.rglob("*.py") if not re.search("^test/|bench|^multimodal_gen/", str(path.relative_to(package)))]
    return [name for path in paths for name in read.findall(path.read_text(encoding="utf-8"))]


if __name__ == "__main__":
    print(json.dumps(sorted({name for names_of in (flags_of, declared_variables, undeclared_variables) for name in names_of(sys.argv[1])})))
