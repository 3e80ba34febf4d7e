/* grammar/syntax/property: asks utf8proc for every code point's category, once per process (10 ms, when the first pattern
 * names a property), and keeps the runs of equal ones. */
#include "grammar/syntax/property.h"

#include <string.h>
#include <utf8proc.h>

#include "base/check.h"
#include "grammar/automaton/lock.h"
#include "grammar/syntax/script.h"

enum { CODE_LAST = 0x10ffff, RUNS_MAX = 8192 /* Unicode 14 has 3,300 */ };

#define ONE(category) (UINT32_C(1) << UTF8PROC_CATEGORY_##category)

static const struct {
    const char *name, *long_name;
    uint32_t categories; /* bit set */
} properties[] = {
    {"Lu", "Uppercase_Letter", ONE(LU)},
    {"Ll", "Lowercase_Letter", ONE(LL)},
    {"Lt", "Titlecase_Letter", ONE(LT)},
    {"LC", "Cased_Letter", ONE(LU) | ONE(LL) | ONE(LT)},
    {"Lm", "Modifier_Letter", ONE(LM)},
    {"Lo", "Other_Letter", ONE(LO)},
    {"L", "Letter", ONE(LU) | ONE(LL) | ONE(LT) | ONE(LM) | ONE(LO)},
    {"Mn", "Nonspacing_Mark", ONE(MN)},
    {"Mc", "Spacing_Mark", ONE(MC)},
    {"Me", "Enclosing_Mark", ONE(ME)},
    {"M", "Mark", ONE(MN) | ONE(MC) | ONE(ME)},
    {"M", "Combining_Mark", ONE(MN) | ONE(MC) | ONE(ME)},
    {"Nd", "Decimal_Number", ONE(ND)},
    {"Nd", "digit", ONE(ND)},
    {"Nl", "Letter_Number", ONE(NL)},
    {"No", "Other_Number", ONE(NO)},
    {"N", "Number", ONE(ND) | ONE(NL) | ONE(NO)},
    {"Pc", "Connector_Punctuation", ONE(PC)},
    {"Pd", "Dash_Punctuation", ONE(PD)},
    {"Ps", "Open_Punctuation", ONE(PS)},
    {"Pe", "Close_Punctuation", ONE(PE)},
    {"Pi", "Initial_Punctuation", ONE(PI)},
    {"Pf", "Final_Punctuation", ONE(PF)},
    {"Po", "Other_Punctuation", ONE(PO)},
    {"P", "Punctuation", ONE(PC) | ONE(PD) | ONE(PS) | ONE(PE) | ONE(PI) | ONE(PF) | ONE(PO)},
    {"P", "punct", ONE(PC) | ONE(PD) | ONE(PS) | ONE(PE) | ONE(PI) | ONE(PF) | ONE(PO)},
    {"Sm", "Math_Symbol", ONE(SM)},
    {"Sc", "Currency_Symbol", ONE(SC)},
    {"Sk", "Modifier_Symbol", ONE(SK)},
    {"So", "Other_Symbol", ONE(SO)},
    {"S", "Symbol", ONE(SM) | ONE(SC) | ONE(SK) | ONE(SO)},
    {"Zs", "Space_Separator", ONE(ZS)},
    {"Zl", "Line_Separator", ONE(ZL)},
    {"Zp", "Paragraph_Separator", ONE(ZP)},
    {"Z", "Separator", ONE(ZS) | ONE(ZL) | ONE(ZP)},
    {"Cc", "Control", ONE(CC)},
    {"Cc", "cntrl", ONE(CC)},
    {"Cf", "Format", ONE(CF)},
    {"Cs", "Surrogate", ONE(CS)},
    {"Co", "Private_Use", ONE(CO)},
    {"Cn", "Unassigned", ONE(CN)},
    {"C", "Other", ONE(CC) | ONE(CF) | ONE(CS) | ONE(CO) | ONE(CN)},
};

/* The value behind one of both spellings of a property; false: `name` has neither. */
static bool value_of(struct bytes name, const char *property, const char *alias, struct bytes *value)
{
    const char *const prefixes[] = {property, alias};
    for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
        size_t length = strlen(prefixes[i]);
        if (name.length > length && memcmp(name.data, prefixes[i], length) == 0) {
            *value = bytes_of(name.data + length, name.length - length);
            return true;
        }
    }
    return false;
}

static uint32_t categories_of(struct bytes name)
{
    (void)value_of(name, "General_Category=", "gc=", &name);
    for (size_t i = 0; i < COUNT_OF(properties); i++)
        if (bytes_equal(name, bytes_of_text(properties[i].name)) ||
            bytes_equal(name, bytes_of_text(properties[i].long_name)))
            return properties[i].categories;
    return 0;
}

/* A run goes to the next one's first code point. */
static struct run {
    uint32_t first;
    uint32_t category; /* one bit */
} runs[RUNS_MAX + 1];
static size_t runs_count;
static struct lock runs_lock;

static void find_runs(void)
{
    for (uint32_t code = 0; code <= CODE_LAST; code++) {
        uint32_t category = UINT32_C(1) << (unsigned)utf8proc_category((utf8proc_int32_t)code);
        if (runs_count > 0 && runs[runs_count - 1].category == category)
            continue;
        CHECK(runs_count < RUNS_MAX);
        runs[runs_count++] = (struct run){code, category};
    }
    runs[runs_count].first = CODE_LAST + 1;
}

size_t property_ranges(struct bytes name, struct code_range *out, size_t max)
{
    struct bytes script;
    bool extensions = value_of(name, "Script_Extensions=", "scx=", &script);
    if (extensions || value_of(name, "Script=", "sc=", &script))
        return script_code_ranges(script, extensions, out, max);
    uint32_t categories = categories_of(name);
    bool ascii = bytes_equal(name, BYTES_LITERAL("ASCII"));
    if (ascii || bytes_equal(name, BYTES_LITERAL("Any"))) {
        if (max > 0)
            out[0] = (struct code_range){0, ascii ? 0x7f : CODE_LAST};
        return 1;
    }
    if (bytes_equal(name, BYTES_LITERAL("Assigned")))
        categories = ~ONE(CN);
    if (categories == 0)
        return 0;
    lock_take(&runs_lock);
    if (runs_count == 0)
        find_runs();
    lock_give(&runs_lock);
    size_t count = 0;
    for (size_t i = 0; i < runs_count; i++) {
        if ((runs[i].category & categories) == 0)
            continue;
        bool goes_on = i > 0 && (runs[i - 1].category & categories) != 0;
        count += !goes_on;
        if (count > max)
            continue;
        if (!goes_on)
            out[count - 1].first = runs[i].first;
        out[count - 1].last = runs[i + 1].first - 1;
    }
    return count;
}
