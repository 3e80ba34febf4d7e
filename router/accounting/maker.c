/* maker: see maker.h. */
#include "router/accounting/maker.h"

#include "router/accounting/meter.h"

struct maker maker_of(const struct view_caller *caller)
{
    const struct bytes person = caller->subject != NULL ? bytes_of_text(caller->subject) : caller->key->person;
    struct maker maker = {.id = "p"};
    if (person.length > 0) {
        const struct bytes parts[] = {BYTES_LITERAL("maker"), person};
        uint8_t hash[CRYPTO_HASH_BYTES];
        crypto_blake2b(hash, caller->tenant->secret, parts, COUNT_OF(parts));
        crypto_hex(maker.id + 1, hash, (MAKER_ID_BYTES - 2) / 2);
        return maker;
    }
    maker.id[0] = 'k';
    meter_key_id(caller->key, maker.id + 1);
    maker.sees_keys = caller->key->models_count == 0;
    return maker;
}

bool maker_sees(const struct maker *caller, struct bytes maker_id)
{
    if (caller->id[0] == '\0' || maker_id.length == 0) {
        return true;
    }
    return bytes_is(maker_id, caller->id) || (caller->sees_keys && maker_id.data[0] == 'k');
}
