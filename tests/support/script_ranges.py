"""Writes lib/grammar/syntax/script_table.c from the Unicode Character Database: script_ranges.py FOLDER > lib/grammar/syntax/script_table.c

FOLDER has Scripts.txt, ScriptExtensions.txt and PropertyValueAliases.txt (Debian's package unicode-data puts them into
/usr/share/unicode). Take the version that the build's utf8proc has. Then format the file.
"""
import re
import sys
from pathlib import Path

HEAD = """/* Made by tests/support/script_ranges.py from the Unicode Character Database {version} (Scripts.txt, ScriptExtensions.txt,
 * PropertyValueAliases.txt; Unicode License). Don't edit. */
#include "grammar/syntax/script_table.h"

"""


def rows(path):
    """(first, last, value) of each line, ascending."""
    found = []
    for line in path.read_text().splitlines():
        match = re.match(r"([0-9A-F]+)(?:\.\.([0-9A-F]+))? *; ([\w ]+?) *#", line)
        if match:
            first, last, value = match.groups()
            found.append((int(first, 16), int(last or first, 16), value))
    return sorted(found)


def merged(ranges):
    out = []
    for first, last, value in ranges:
        if out and out[-1][1] + 1 == first and out[-1][2] == value:
            out[-1] = (out[-1][0], last, value)
        else:
            out.append((first, last, value))
    return out


def main():
    folder = Path(sys.argv[1])
    scripts = merged(rows(folder / "Scripts.txt"))
    extensions = merged(rows(folder / "ScriptExtensions.txt"))
    version = re.search(r"Scripts-([\d.]+)\.txt", (folder / "Scripts.txt").read_text()).group(1)
    names = []  # (short, long, another)
    used = {value for _, _, value in scripts}
    for line in (folder / "PropertyValueAliases.txt").read_text().splitlines():
        parts = [part.strip() for part in line.split("#")[0].split(";")]
        if parts[0] == "sc" and parts[2] in used:
            names.append((parts[1], parts[2], parts[3] if len(parts) > 3 else None))
    index = {long: i for i, (_, long, _) in enumerate(names)}
    assert set(index) == used
    out = sys.stdout.write
    out(HEAD.format(version=version))
    out("const struct script_name script_names[] = {\n")
    for short, long, other in names:
        out(f'    {{"{short}", "{long}", {chr(34) + other + chr(34) if other else "NULL"}}},\n')
    out("};\nconst size_t script_names_count = COUNT_OF(script_names);\n\nconst struct script_range script_ranges[] = {\n")
    for first, last, value in scripts:
        out(f"    {{0x{first:x}, 0x{last:x}, {index[value]}}},\n")
    out("};\nconst size_t script_ranges_count = COUNT_OF(script_ranges);\n\n"
        "const struct script_extension script_extensions[] = {\n")
    for first, last, value in extensions:
        out(f'    {{0x{first:x}, 0x{last:x}, "{value}"}},\n')
    out("};\nconst size_t script_extensions_count = COUNT_OF(script_extensions);\n")


if __name__ == "__main__":
    main()
