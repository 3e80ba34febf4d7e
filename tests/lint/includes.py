#!/usr/bin/env python3
"""Enforces the include table: which room may include which, and which file may see which third-party header.

Folders tell core from shell. Tests, chaos and fuzz targets may include anything. Run as `includes.py [root]`; one line
per finding, exit status 1 when there are any.
"""
import collections
import graphlib
import os
import re
import sys

import tree

TEXT = {"text/unicode", "text/tokenizer", "text/jinja", "text/chat"}
ENGINE = {"worker/runner", "worker/engine", "worker/engine/threads", "worker/engine/group", "worker/engine/compute"}

# Room -> rooms it may include, besides itself. The longest matching folder counts.
ROOMS = {
    "base": set(),
    "model": {"base"},
    "hub": {"base", "model"},
    "hub/swarm": {"base", "proto", "net", "hub"},
    "text/unicode": {"base"},
    "text/tokenizer": {"base", "model", "text/unicode"},
    "text/jinja": {"base", "text/unicode"},
    "text/chat": {"base", "text/unicode", "text/tokenizer", "text/jinja"},
    "grammar": {"base", "model"},
    "eval": {"base", "text/unicode", "text/tokenizer"},
    "proto": {"base"},
    "problems": {"base", "proto"},
    "oidc": {"base", "proto"},
    "oidc/provider": {"base", "proto", "hub", "oidc"},
    "sched": {"base"},
    "sched/input": {"base", "proto", "sched"},
    "traffic": {"base", "proto", "sched", "sched/input"},
    "net": {"base"},
    "fabric": {"base"},
    "fabric/ucx": {"base", "fabric"},
    "fabric/shell": {"base", "fabric"},
    "coordinator": {"base", "proto", "sched", "sched/input", "worker/kinds"},
    "coordinator/consensus": {"base", "proto", "sched"},
    "coordinator/shell": {"base", "proto", "net", "hub", "oidc", "oidc/provider", "coordinator", "coordinator/consensus"},
    "router": {"base", "proto", "sched", "grammar", "eval", "model", "oidc", "problems", "traffic"} | TEXT,
    "router/shell": {"base", "eval", "model", "proto", "net", "hub", "hub/swarm", "router"},
    "worker/kinds": {"base", "proto", "sched"},
    "worker/agent": {"base", "proto", "sched"},
    "worker/agent/shell": {"base", "proto", "net", "fabric", "hub", "hub/swarm", "model", "worker/agent", "worker/kinds"},
    "worker/runner": {"base", "model", "proto", "net", "sched", "grammar", "worker/kinds"},
    "worker/engine/threads": {"base"},
    "worker/engine/group": {"base", "worker/engine/threads", "worker/runner"},
    "worker/engine/compute": {"base", "model", "worker/engine/threads", "worker/engine/group", "worker/runner"},
    "worker/engine": {"base", "model", "sched", "grammar"} | ENGINE,
    "worker/engine/links": {"base", "net", "fabric", "sched"} | ENGINE,
    "worker/proxy/mirror": {"base", "proto", "sched"},
    "worker/proxy": {"base", "model", "proto", "sched", "grammar", "text/unicode", "text/tokenizer", "text/chat", "worker/kinds",
                     "worker/runner", "worker/proxy/mirror"},
    "worker/proxy/shell": {"base", "model", "proto", "net", "fabric", "grammar", "worker/kinds", "worker/runner", "worker/proxy"},
    "worker/shell": {"base", "model", "proto", "net", "fabric", "sched", "sched/input", "grammar", "worker/kinds", "worker/engine/links",
                     "worker/proxy", "worker/proxy/shell"} | ENGINE,
    "optimise": {"base", "model"} | TEXT | ENGINE,
    "sim": {"base", "proto", "sched", "coordinator", "coordinator/consensus", "router", "traffic", "worker/agent"} | ENGINE,
    "bench": {"base", "sim"},
    "bench/shell": {"base", "net", "sim", "bench"},
    "operate": {"base", "proto", "sched", "net", "hub", "oidc", "router"},
    "api": {"base", "proto", "net", "hub", "oidc", "oidc/provider", "router", "operate"},
    "cli": {"base", "bench", "bench/shell", "model", "hub", "grammar", "eval", "proto", "net", "fabric", "sched", "sim", "router",
            "optimise", "problems", "traffic", "operate", "api", "sched/input", "worker/kinds"} | TEXT | ENGINE,
}
# The router's API dialects besides OpenAI's. Only their table, router/dialects, may include them.
DIALECTS = ["responses", "anthropic", "kserve"]
# Folder -> its subfolders, lowest first. A subfolder may include what its room may, and those before it. The folder's own
# files come last, or where the list has a ".". A folder with a row in ROOMS is a room, not a layer.
LAYERS = {
    "base": ". json input os options metrics".split(),
    "net": ". bus tls link http".split(),
    "model": ". vocabulary formats".split(),
    "hub": ". local".split(),
    "grammar": "automaton syntax schema".split(),
    "proto": ". exchange foreign tool".split(),
    "sched": ". release quota engine routing placement".split(),
    "worker/engine/compute": "types . cpu encoder decoder cuda".split(),
    "cli": "common client local chat bench run optimise tenants models capacity cluster inspect preflight manifest api up selftest".split(),
    "operate": ". cost manifest".split(),
    "coordinator": "state control dry_run accounting".split(),
    "coordinator/control": "members .".split(),
    "router": ["openai", *DIALECTS, *"""dialects socket otlp fleet accounting request records batches console
        core selection admission streams calls endpoints""".split()],
    "router/openai": ". passed answer".split(),
}
# Folder -> its modules (x.h and x.c, or router_x.h and router_x.c), lowest first. A module may include only those before it.
MODULES = {
    "router/core": "whole footprint events internal waits counts recent replies".split(),
    "router/selection": "defaults versions regions aliases signals traffic".split(),
    "router/admission": "overload room shared limits money pins purchase usage images prepare wake targets stored".split(),
    "router/streams": "submits sources suspects copies turns holds hedges ends followers queue pacing moves answers tokens passed probes".split(),
    "router/calls": "gates parking tokenizers own golden shadows requests resume".split(),
    "router/endpoints": "models facts asks console capacity receipts batches files api".split(),
    "worker/proxy": """answer last_line pieces peers chat_probes spelling resume target proxy_stream proxy_request tokens passed
        proxy_state hosted proxy_abilities proxy_adapters proxy_ranks proxy_costs proxy_decoding proxy_habits proxy_turns proxy sleeper""".split(),
    "worker/proxy/shell": "foreign_remote foreign_transfer foreign_launch foreign_config foreign_state foreign_calls foreign_child foreign_reports foreign".split(),
}
FOLDER_FILES_MAX = 48
ANYTHING = ("tests/", "chaos/")

# Third-party header (regular expression) -> where it may stand (regular expression on the path).
THIRD_PARTY = [
    (r"jansson\.h", r"base/json/json_jansson\.h"),
    (r"sodium\.h", r"base/crypto\.c"),
    (r"cjose/.*", r"oidc/token\.c"),
    (r"curl/curl\.h", r"hub/http\.c"),
    (r"xxh(ash|_x86dispatch)\.h", r"base/hash\.c"),
    (r"zlib\.h", r"base/input/gzip\.c"),
    (r"yaml\.h", r"operate/yaml_tree\.c"),
    (r"pcre2\.h", r"text/tokenizer/regex\.[ch]"),
    (r"utf8proc\.h", r"text/unicode/unicode\.[ch]|grammar/syntax/property\.c"),
    (r"msgpack(\.h|/.*)", r"proto/codec[a-z_]*\.c"),
    (r"uv\.h", r"net/.*"),
    (r"zmq\.h", r"net/bus/bus[a-z_]*\.[ch]"),
    (r"http_parser\.h", r"net/http/http1[a-z_]*\.[ch]"),
    (r"nghttp2/.*", r"net/http/http2\.c"),
    (r"wslay/.*", r"net/http/websocket\.c"),
    (r"openssl/.*", r"net/tls/tls[a-z_]*\.[ch]|base/crypto\.c"),
    (r"uc[ps]/.*", r"fabric/ucx/.*"),
    (r"raft(\.h|/.*)", r"(coordinator/consensus|sim)/.*"),
    (r"hwloc(\.h|/.*)", r"worker/agent/inventory[a-z_]*\.[ch]|worker/engine/links/affinity\.c"),
    (r"nccl\.h", r"worker/engine/compute/cuda/[a-z_]*nccl[a-z_]*\.(c|h|cu)"),
    (r"histedit\.h", r"cli/chat/input_line\.c"),
    (r"(cuda|cublas|nv).*\.h", r"worker/engine/compute/cuda/.*"),
]

# The C library's and the kernel's headers: no third party. Their own restrictions are in banned.py.
SYSTEM = re.compile(r"""(
    assert|complex|ctype|errno|fenv|float|inttypes|iso646|limits|locale|math|setjmp|signal|stdalign|stdarg|stdatomic
    |stdbool|stddef|stdint|stdio|stdlib|stdnoreturn|string|strings|tgmath|threads|time|uchar|wchar|wctype
    |dirent|dlfcn|fcntl|fnmatch|ftw|getopt|glob|grp|ifaddrs|libgen|netdb|poll|pthread|pwd|sched|semaphore|spawn|syslog
    |langinfo|termios|unistd|ucontext|execinfo|endian|byteswap|malloc
    |cpuid|emmintrin|immintrin|nmmintrin|x86intrin|arm_neon
    |(sys|net|netinet|arpa|linux|asm)/[a-z0-9_]+
    )\.h""", re.X)

INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*([<"])([^>"]+)[>"]', re.M)


def room_of(path):
    """The longest folder of `path` that the table knows, or None."""
    parts = path.split("/")[:-1]
    for length in range(len(parts), 0, -1):
        folder = "/".join(parts[:length])
        if folder in ROOMS:
            return folder
    return None


def layer_of(room, path):
    """The folder directly below the room that holds `path`, or "." for the room's own files."""
    folder, slash, _ = path[len(room) + 1:].partition("/")
    return folder if slash else "."


def check_layers(path, included):
    """A sentence about an include within one room, or None. The deepest folder that holds both files decides."""
    if os.path.dirname(path) == os.path.dirname(included):
        return None
    room = os.path.commonpath([path, included])
    order = LAYERS.get(room, []) + ["."]
    layer, target = layer_of(room, path), layer_of(room, included)
    for folder in (layer, target):
        if folder not in order:
            return "include-layer", f"the layers of {room} have no entry for {room}/{folder}"
    if order.index(target) > order.index(layer):
        return "include-layer", f"{os.path.dirname(path)} may not include the higher layer {os.path.dirname(included)}"
    return None


def check_modules(path: str, included: str) -> tuple[str, str] | None:
    """A sentence about an include within one folder of MODULES, or None."""
    folder = os.path.dirname(path)
    if folder not in MODULES or os.path.dirname(included) != folder:
        return None
    order = MODULES[folder]
    module, target = (os.path.splitext(os.path.basename(name))[0].removeprefix("router_") for name in (path, included))
    for name in (module, target):
        if name not in order:
            return "include-module", f"the modules of {folder} have no entry for {name}"
    if order.index(target) > order.index(module):
        return "include-module", f"{module} may not include the higher module {target}"
    return None


def check_dialect(path: str, included: str) -> tuple[str, str] | None:
    """A sentence about an include of a dialect from outside its folder, or None."""
    for folder in (f"router/{dialect}/" for dialect in DIALECTS):
        if included.startswith(folder) and not path.startswith((folder, "router/dialects/")):
            return "include-dialect", f"only router/dialects may include {folder}; go through struct dialect"
    return None


def check_tables(rooms, layers):
    """Sentences about tables that would allow includes in a circle."""
    try:
        graphlib.TopologicalSorter({room: others - {room} for room, others in rooms.items()}).prepare()
    except graphlib.CycleError as error:
        yield "rooms may include each other: " + " <- ".join(error.args[1])
    for room, order in layers.items():
        if len(set(order)) < len(order):
            yield f"a layer of {room} is listed twice"


def check_own(root, path, included):
    """A sentence about a quoted include, or None."""
    if not any(os.path.isfile(os.path.join(root, folder, included)) for folder in ("", "lib")):
        return "include-path", f'"{included}" is no file from the root (write "room/file.h")'
    room, target = room_of(path), room_of(included)
    if path.startswith(ANYTHING):
        return None
    if room == target:
        return check_dialect(path, included) or check_layers(path, included) or check_modules(path, included)
    if target in ROOMS.get(room, ()):
        return check_dialect(path, included)
    if room is None:
        return "include-room", f"the include table has no row for {os.path.dirname(path) or 'the root'}"
    return "include-room", f"{room} may not include {target or os.path.dirname(included)} ({included})"


def check_foreign(path, included):
    """A sentence about an include in angle brackets, or None."""
    if path.startswith(ANYTHING) or SYSTEM.fullmatch(included):
        return None
    for header, places in THIRD_PARTY:
        if re.fullmatch(header, included):
            if re.fullmatch(places, path):
                return None
            return "include-third-party", f"<{included}> may stand only in {places}"
    return "include-unknown", f"<{included}> is in no row of the include table"


def check_sizes(paths: list[str]) -> list[tuple[str, int, str, str]]:
    """Findings about folders of the product that have too many C files."""
    sizes = collections.Counter(os.path.dirname(path) for path in paths if tree.is_c(path) and not path.startswith(ANYTHING))
    return [(folder, 1, "folder-size", f"{size} C files; {FOLDER_FILES_MAX} are the most, so give it subfolders")
            for folder, size in sizes.items() if size > FOLDER_FILES_MAX]


def findings(root):
    found = [("tests/lint/includes.py", 1, "include-cycle", sentence) for sentence in check_tables(ROOMS, LAYERS)]
    for path in tree.listed(root):
        if not tree.is_c(path):
            continue
        text = tree.read(root, path) or ""
        lines = text.split("\n")
        for match in INCLUDE.finditer(text):
            line = text.count("\n", 0, match.start()) + 1
            quoted = match.group(1) == '"'
            name = tree.as_included(path)
            bad = check_own(root, name, match.group(2)) if quoted else check_foreign(name, match.group(2))
            if bad and not tree.is_allowed(lines, line, bad[0]):
                found.append((path, line, *bad))
    return found + check_sizes(tree.listed(root))


if __name__ == "__main__":
    sys.exit(tree.report(findings(tree.root_from_arguments()), "includes"))
