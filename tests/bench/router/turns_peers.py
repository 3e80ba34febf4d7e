"""What turns.py runs with Dynamo's Python.

    turns_peers.py MODEL FOLDER PORT   starts Dynamo's front end before a worker that computes nothing, prints its process ID, and ends with the input
    turns_peers.py MODEL               prints the CPU milliseconds to tokenize the input, and to read its IDs as JSON and check their types
"""

import asyncio
import importlib
import json
import os
import subprocess
import sys
import time
import timeit
from collections.abc import AsyncIterator


async def generate(_request: object) -> AsyncIterator[object]:
    for left in reversed(range(8)):
        yield {"token_ids": [300], **({} if left else {"finish_reason": "length"})}


async def serve(model: str, folder: str, port: str) -> None:
    os.environ.update(DYN_DISCOVERY_BACKEND="file", DYN_FILE_KV=f"{folder}/kv", DYN_EVENT_PLANE="zmq", DYN_REQUEST_PLANE="tcp",
                      DYN_TCP_RPC_HOST="127.0.0.1", DYN_LOG="error", HOME=folder, HF_HUB_OFFLINE="1", DO_NOT_TRACK="1")
    llm, runtime = map(importlib.import_module, ("dynamo.llm", "dynamo.runtime"))
    endpoint = runtime.DistributedRuntime(asyncio.get_running_loop(), "file", "tcp").endpoint("dynamo.backend.generate")
    config = llm.ModelRuntimeConfig()
    config.total_kv_blocks, config.max_num_seqs, config.max_num_batched_tokens = 500000, 256, 8192
    await llm.register_model(llm.ModelInput.Tokens, llm.ModelType.Chat, endpoint, model, "tiny", worker_type=llm.WorkerType.Aggregated,
                             kv_cache_block_size=16, runtime_config=config)
    serving = asyncio.ensure_future(endpoint.serve_endpoint(generate))
    with subprocess.Popen([sys.executable, "-m", "dynamo.frontend", "--http-host", "127.0.0.1", "--http-port", port, "--router-mode", "kv"],
                          stdout=sys.stderr) as front_end:
        print(front_end.pid, flush=True)
        await asyncio.to_thread(sys.stdin.read)
        front_end.kill()
    os._exit(serving.done())  # Dynamo's threads would keep the process


def time_server(model: str) -> None:
    tokenizer = importlib.import_module("tokenizers").Tokenizer.from_file(f"{model}/tokenizer.json")
    checker, text = importlib.import_module("pydantic").TypeAdapter(list[int]), sys.stdin.read()
    ids = json.dumps(tokenizer.encode(text).ids)
    jobs = (lambda: tokenizer.encode(text), lambda: checker.validate_python(json.loads(ids)))
    print([1000 * min(timeit.repeat(job, timer=time.process_time, repeat=3, number=1)) for job in jobs])


if __name__ == "__main__":
    if len(sys.argv) > 2:
        asyncio.run(serve(*sys.argv[1:]))
    else:
        time_server(sys.argv[1])
