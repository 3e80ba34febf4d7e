/* grammar/schema/formats: one table. Dates are calendar-correct for the years 0001 to 9999; times have no leap second and at
 * most nine decimals; numbers in durations have at most nine digits. RFC 3339, 4122, 5321, 1123, 4291. */
#include "grammar/schema/formats.h"

#include <stddef.h>

#include "base/check.h"

#define YEAR  "(?:000[1-9]|00[1-9][0-9]|0[1-9][0-9]{2}|[1-9][0-9]{3})"
#define FOURS "(?:0[48]|[2468][048]|[13579][26])"
#define LEAP  "(?:[0-9]{2}" FOURS "|" FOURS "00)"
#define DATE                                                                                                           \
    "(?:" YEAR "-(?:(?:0[13578]|1[02])-(?:0[1-9]|[12][0-9]|3[01])|(?:0[469]|11)-(?:0[1-9]|[12][0-9]|30)"               \
    "|02-(?:0[1-9]|1[0-9]|2[0-8]))|" LEAP "-02-29)"
#define CLOCK    "(?:[01][0-9]|2[0-3]):[0-5][0-9]"
#define TIME     CLOCK ":[0-5][0-9](?:\\.[0-9]{1,9})?(?:Z|[+-]" CLOCK ")"
#define COUNT    "[0-9]{1,9}"
#define DAYS     "(?:" COUNT "Y(?:" COUNT "M(?:" COUNT "D)?)?|" COUNT "M(?:" COUNT "D)?|" COUNT "D)"
#define HOURS    "T(?:" COUNT "H(?:" COUNT "M(?:" COUNT "S)?)?|" COUNT "M(?:" COUNT "S)?|" COUNT "S)"
#define HEX(n)   "[0-9A-Fa-f]{" #n "}"
#define LABEL    "[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
#define HOSTNAME LABEL "(?:\\." LABEL "){0,3}"
#define ATOM     "[A-Za-z0-9!#$%&'*+/=?^_`{|}~-]{1,20}"
#define OCTET    "(?:25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])"
#define IPV4     OCTET "(?:\\." OCTET "){3}"
#define H16      "[0-9A-Fa-f]{1,4}"
#define LS32     "(?:" H16 ":" H16 "|" IPV4 ")"

static const struct {
    const char *name, *pattern;
} formats[] = {
    {"date", DATE},
    {"time", TIME},
    {"date-time", DATE "T" TIME},
    {"duration", "P(?:" COUNT "W|" DAYS "(?:" HOURS ")?|" HOURS ")"},
    {"uuid", HEX(8) "-" HEX(4) "-" HEX(4) "-" HEX(4) "-" HEX(12)},
    {"email", ATOM "(?:\\." ATOM "){0,2}@" HOSTNAME},
    {"hostname", HOSTNAME},
    {"ipv4", IPV4},
    {"ipv6", "(?:(?:" H16 ":){6}" LS32 "|::(?:" H16 ":){5}" LS32 "|(?:" H16 ")?::(?:" H16 ":){4}" LS32 "|(?:(?:" H16
             ":){0,1}" H16 ")?::(?:" H16 ":){3}" LS32 "|(?:(?:" H16 ":){0,2}" H16 ")?::(?:" H16 ":){2}" LS32
             "|(?:(?:" H16 ":){0,3}" H16 ")?::" H16 ":" LS32 "|(?:(?:" H16 ":){0,4}" H16 ")?::" LS32 "|(?:(?:" H16
             ":){0,5}" H16 ")?::" H16 "|(?:(?:" H16 ":){0,6}" H16 ")?::)"},
};

const char *format_pattern(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(formats); i++)
        if (bytes_equal(name, bytes_of_text(formats[i].name)))
            return formats[i].pattern;
    return NULL;
}
