#!/usr/bin/env python3
"""Proves that every lint rule fires: bad samples are written into an empty tree, one rule at a time, and each must give
exactly its own finding; good samples must give none. Fails, too, when a rule has no sample here.
"""
import os
import re
import sys
import tempfile

import banned
import includes

OPENING = "/* sample: a file that opens as it should. */\n"
LONG_BODY = "    work();\n" * (banned.FUNCTION_LINES_MAX + 1)
HOST = "py" + "pi.org"

# (rule, path, text, other files that must exist)
BAD = [
    ("include-path", "base/a.c", OPENING + '#include "a.h"\n', ["base/a.h"]),
    ("include-room", "lib/base/a.c", OPENING + '#include "net/loop.h"\n', ["lib/net/loop.h"]),
    ("include-room", "sched/a.c", OPENING + '#include "proto/proto.h"\n', ["proto/proto.h"]),
    ("include-room", "router/a.c", OPENING + '  #  include "net/loop.h"\n', ["net/loop.h"]),
    ("include-room", "router/shell/a.c", OPENING + '#include "worker/engine/engine.h"\n', ["worker/engine/engine.h"]),
    ("include-room", "worker/engine/a.c", OPENING + '#include "worker/shell/main.h"\n',
     ["worker/shell/main.h"]),
    ("include-room", "worker/engine/a.c", OPENING + '#include "worker/proxy/proxy.h"\n', ["worker/proxy/proxy.h"]),
    ("include-room", "worker/proxy/shell/a.c", OPENING + '#include "worker/engine/engine.h"\n', ["worker/engine/engine.h"]),
    ("include-module", "worker/proxy/proxy_turns.c", OPENING + '#include "worker/proxy/proxy.h"\n', ["worker/proxy/proxy.h"]),
    ("include-room", "unknown/a.c", OPENING + '#include "base/a.h"\n', ["base/a.h"]),
    ("include-room", "coordinator/state/a.c", OPENING + '#include "net/loop.h"\n', ["net/loop.h"]),
    ("include-layer", "cli/common/a.c", OPENING + '#include "cli/client/a.h"\n', ["cli/client/a.h"]),
    ("include-layer", "cli/up/a.c", OPENING + '#include "cli/help.h"\n', ["cli/help.h"]),
    ("include-layer", "cli/unknown/a.c", OPENING + '#include "cli/common/a.h"\n', ["cli/common/a.h"]),
    ("include-layer", "coordinator/state/a.c", OPENING + '#include "coordinator/control/a.h"\n',
     ["coordinator/control/a.h"]),
    ("include-layer", "router/fleet/a.c", OPENING + '#include "router/request/a.h"\n', ["router/request/a.h"]),
    ("include-layer", "router/request/a.c", OPENING + '#include "router/api.h"\n', ["router/api.h"]),
    ("include-layer", "router/openai/a.c", OPENING + '#include "router/openai/answer/a.h"\n', ["router/openai/answer/a.h"]),
    ("include-layer", "proto/a.c", OPENING + '#include "proto/unlisted/a.h"\n', ["proto/unlisted/a.h"]),
    ("folder-size", "sched/a.c", OPENING, [f"sched/a{number}.h" for number in range(includes.FOLDER_FILES_MAX)]),
    *[("include-dialect", folder + "/a.c", OPENING + '#include "router/responses/a.h"\n', ["router/responses/a.h"])
      for folder in ("router", "router/anthropic", "router/request", "router/shell", "cli")],
    ("include-module", "router/streams/router_ends.c", OPENING + '#include "router/streams/router_queue.h"\n', ["router/streams/router_queue.h"]),
    ("include-module", "router/streams/a.c", OPENING + '#include "router/streams/router_queue.h"\n', ["router/streams/router_queue.h"]),
    ("include-third-party", "router/json.c", OPENING + "#include <jansson.h>\n", []),
    ("include-third-party", "base/hash.c", OPENING + "#include <jansson.h>\n", []),
    ("include-third-party", "coordinator/fsm.c", OPENING + "#include <raft.h>\n", []),
    ("include-third-party", "worker/agent/shell/main.c", OPENING + "#include <uv.h>\n", []),
    ("include-unknown", "base/a.c", OPENING + "#include <openldap.h>\n", []),
    ("banned-function", "base/a.c", OPENING + "void f(void)\n{\n    strcpy(a, b);\n}\n", []),
    ("banned-function", "tests/unit/base/test_a.c", OPENING + "int f(void)\n{\n    return atoi (a);\n}\n", []),
    *[(rule, "cli/a.c", f"{OPENING}{line}\n", []) for rule, line in [
        ("own-json", r'printf("{\"name\": \"%s\"}", name);'),
        ("own-array", "list = mem_realloc_array(list, count + 1, 8);"),
        ("own-array", "room = MAX_OF(room * 2, 8);\nlist = mem_realloc_array(list, room, 8);"),
        ("own-listing", "DIR *dir = opendir(path);"),
        ("own-write", "count = write(fd, data + done, length - done);"),
        ("own-text", "digit = c - 'a' + 10;"),
        ("own-text", "static bool ends_with(const char *text, const char *end);"),
        ("own-utf8", "high = lead == 0xed ? 0x9f : 0xbf;"),
        ("own-events", 'is_data = strncmp(line, "data:", 5) == 0;'),
        ("own-progress", r'fputs("\r\033[K", stderr);'),
        ("own-duration", "seconds = unit == 'h' ? 3600 : 1;"),
        ("own-thread", "pthread_cond_wait(&wake, &lock);")]],
    ("banned-assert", "base/a.c", OPENING + "void f(void)\n{\n    assert(1);\n}\n", []),
    ("banned-random", "sched/a.c", OPENING + "int f(void)\n{\n    return rand();\n}\n", []),
    ("sleep-in-test", "tests/unit/net/test_a.c", OPENING + "void f(void)\n{\n    usleep(10);\n}\n", []),
    ("core-clock", "sched/a.c", OPENING + "long f(void)\n{\n    return clock_mono_us();\n}\n", []),
    ("core-clock", "router/a.c", OPENING + "long f(void)\n{\n    return time(NULL);\n}\n", []),
    *[("core-clock", folder + "/a.c", OPENING + "long f(void)\n{\n    return time(NULL);\n}\n", [])
      for folder in ("coordinator/state", "coordinator/control", "coordinator/accounting", "router/any/depth",
                     "lib/text/chat", *("router/" + layer for layer in includes.LAYERS["router"]))],
    ("core-socket", "coordinator/a.c", OPENING + "int f(void)\n{\n    return socket(1, 2, 3);\n}\n", []),
    ("core-thread", "worker/agent/a.c", OPENING + "void f(void)\n{\n    pthread_create(&a, 0, b, c);\n}\n", []),
    ("core-header", "sched/a.c", OPENING + "#include <pthread.h>\n", []),
    ("core-header", "coordinator/a.h", OPENING.rstrip() + "\n#ifndef SHOAL_COORDINATOR_A_H\n#define SHOAL_COORDINATOR_A_H\n"
     '#include "base/clock.h"\n#endif\n', ["base/clock.h"]),
    ("engine-thread", "worker/engine/a.c", OPENING + "void f(void)\n{\n    pthread_create(&a, 0, b, c);\n}\n", []),
    ("machine-path", "README.md", "Look into /" + "work/main.\n", []),
    ("machine-path", "tools/run", "#!/bin/sh\n# run: runs.\nexec /" + "root/x\n", []),
    ("registry-host", "tools/run", "#!/bin/sh\n# run: runs.\ncurl https://" + HOST + "\n", []),
    ("unfinished", "docs/a.md", "TO" + "DO: write this\n", []),
    ("plain-english", "base/a.c", OPENING + 'const char *a = "%s is no backup";\n', []),
    ("plain-english", "base/a.c", OPENING + 'const char *a = "the tools are "\n    "no JSON";\n', []),
    ("plain-english", "proto/a.def", 'FIELD(1, a, "it is\\nno more")\n', []),
    ("plain-english", "base/a.c", OPENING + "/* It is\n * no file. */\n", []),
    ("plain-english", "base/a.c", OPENING + "/* It is freed by who pops it. */\n", []),
    ("plain-english", "tests/a.py", '"""It starts anew."""\n', []),
    ("plain-english", "docs/a.md", "Start it anew.\n", []),
    ("plain-english", "ansible/a.yml", "- name: Refuse what is no backup\n", []),
    ("opening", "base/a.c", '#include "base/a.h"\n' + "int x;\n" * 20, ["base/a.h"]),
    ("opening", "tests/e2e/a.py", "import os\n" * 20, []),
    ("opening", "tools/run", "#!/bin/sh\n" + "true\n" * 20, []),
    ("opening", "base/CMakeLists.txt", "add_library(x)\n" * 20, []),
    ("file-length", "base/a.c", OPENING + "int x;\n" * banned.FILE_LINES_MAX, []),
    ("function-length", "base/a.c", OPENING + "void f(void)\n{\n" + LONG_BODY + "}\n", []),
    ("header-guard", "base/a.h", OPENING + "#pragma once\n", []),
]

GOOD = [
    ("base/a.c", OPENING + '/* There\n * is no file. */\nconst char *a = "there "\n    "is no file", *b = "it is", *c = " no";\n', []),
    ("base/a.c", OPENING + "/* Says who leads to those who ask. Who else? That is no reason to set `anew`. */\n", []),
    ("docs/a.md", "There are no keys. It is no longer used, is no larger than 1 MiB, and is not a file.\n", []),
    ("coordinator/state/a.c", OPENING + 'const char *a = "%s is no member any more";\n', []),
    ("ansible/a.yml", "# It starts anew.\n- name: Start it again\n", []),
    ("base/json/json_jansson.h", OPENING + "#ifndef SHOAL_BASE_JSON_JSON_JANSSON_H\n#define SHOAL_BASE_JSON_JSON_JANSSON_H\n"
     "#include <jansson.h>\n#endif\n", []),
    ("coordinator/consensus/io.c", OPENING + "#include <raft.h>\n", []),
    ("router/shell/main.c", OPENING + '#include "router/core.h"\n#include "net/loop.h"\n#include "base/clock.h"\n',
     ["router/core.h", "net/loop.h", "base/clock.h"]),
    ("cli/up/a.c", OPENING + '#include "cli/common/a.h"\n#include "cli/up/a.h"\n', ["cli/common/a.h", "cli/up/a.h"]),
    ("router/dialects/a.c", OPENING + '#include "router/anthropic/a.h"\n', ["router/anthropic/a.h"]),
    ("router/streams/router_queue.c", OPENING + '#include "router/streams/router_ends.h"\n', ["router/streams/router_ends.h"]),
    ("cli/main.c", OPENING + '#include "cli/up/a.h"\n', ["cli/up/a.h"]),
    ("coordinator/shell/a.c", OPENING + '#include "coordinator/state/a.h"\n#include <time.h>\n',
     ["coordinator/state/a.h"]),
    ("net/tcp.c", OPENING + "#include <uv.h>\nint f(void)\n{\n    return socket(1, 2, 3);\n}\n", []),
    ("tests/unit/sched/test_a.c", OPENING + "#include <cmocka.h>\n#include <time.h>\n", []),
    ("worker/engine/threads/pool.c", OPENING + "#include <pthread.h>\nvoid f(void)\n{\n    pthread_create(&a, 0, b, c);\n}\n",
     []),
    # Words in comments, strings, members and longer names are no calls.
    ("sched/a.c", OPENING + "/* strcpy(a) or rand() */\nvoid f(void)\n{\n    x->time(1);\n    my_rand(1);\n"
     "    say(\"atoi(1) \\\" time(2)\");\n    runtime(3);\n}\n", []),
    ("base/b.c", OPENING + "void f(void)\n{\n    /* lint: allow banned-function: shows how a reason looks */\n"
     "    strcpy(a, b);\n}\n", []),
    ("base/c.c", OPENING.replace("sample", "lint: allow file-length: a table. sample") +
     "int x;\n" * banned.FILE_LINES_MAX, []),
    ("base/d.c", OPENING + "void f(void)\n{\n" + LONG_BODY[len("    work();\n"):] + "}\n", []),
]

# (rooms, layers) that the rule include-cycle must refuse
BAD_TABLES = [({"a": {"b"}, "b": {"c"}, "c": {"a"}}, {}), ({"a": set()}, {"a": ["x", "y", "x"]})]


def write(root, path, text):
    whole = os.path.join(root, path)
    os.makedirs(os.path.dirname(whole) or root, exist_ok=True)
    with open(whole, "w", encoding="utf-8") as file:
        file.write(text)


def header(path):
    guard = "SHOAL_" + re.sub(r"[^A-Z0-9]", "_", path.removeprefix("lib/").upper())
    return f"{OPENING}#ifndef {guard}\n#define {guard}\n#endif\n"


def rules_found(path, text, others):
    with tempfile.TemporaryDirectory() as root:
        for other in others:
            write(root, other, header(other))
        write(root, path, text)
        return sorted({rule for _, _, rule, _ in includes.findings(root) + banned.findings(root)})


def rules_in_sources():
    """Every rule's name stands in quotes in the two scripts, in front of or behind its pattern or sentence."""
    folder = os.path.dirname(os.path.abspath(__file__))
    text = ""
    for name in ("includes.py", "banned.py"):
        with open(os.path.join(folder, name), encoding="utf-8") as file:
            text += file.read()
    return set(re.findall(r'"((?:include|banned|core|engine|machine|registry|folder|file|function|header|own)-[a-z8-]+|opening|'
                          r'unfinished|plain-english|sleep-in-test)"', text))


def main():
    failures = []
    for rule, path, text, others in BAD:
        found = rules_found(path, text, others)
        if found != [rule]:
            failures.append(f"bad sample of {rule} ({path}): found {found or 'nothing'}")
    for path, text, others in GOOD:
        found = rules_found(path, text, others)
        if found:
            failures.append(f"good sample {path}: found {found}")
    for rooms, layers in BAD_TABLES:
        if not list(includes.check_tables(rooms, layers)):
            failures.append(f"bad tables {rooms}, {layers}: found nothing")
    for rule in sorted(rules_in_sources() - {rule for rule, *_ in BAD} - {"include-cycle"}):
        failures.append(f"rule {rule} has no bad sample")
    for failure in failures:
        print(failure)
    print(f"lint selftest: {len(BAD)} bad and {len(GOOD)} good samples, {len(failures)} failures")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
