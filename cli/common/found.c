/* found: see found.h. */
#include "cli/common/found.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "base/os/terminal.h"

void found_say(const char *name, const char *summary)
{
    static uint64_t last;
    const uint64_t hash = hash_xx64(summary, strlen(summary), hash_xx64(name, strlen(name), 0));
    if (summary[0] != '\0' && hash != last) {
        char *who = mem_strdup(name), *text = mem_strdup(summary);
        terminal_clean_line(who);
        terminal_clean_line(text);
        terminal_say(who, text);
        mem_free(who);
        mem_free(text);
    }
    last = hash;
}
