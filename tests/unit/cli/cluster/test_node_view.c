/* Promises of cli/cluster/node_view: a line for each node that fits a terminal, and JSON that says null for what is not known. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/cluster/node_view.h"

static char *shown(bool as_json)
{
    static struct proto_name label;
    static struct proto_node_report list[] = {
        {.inventory = {.cores = 64, .memory_bytes = 540000000000}, .replicas = 3, .price_hour = 21000000000},
        {.replicas = 0}};
    list[0].name = BYTES_LITERAL("n1");
    list[0].host = BYTES_LITERAL("a-machine-with-a-long-name.rack-12.building-7.example.org");
    list[0].state = BYTES_LITERAL("up");
    label.name = BYTES_LITERAL("gpu=h100");
    static struct proto_device device = {.memory_bytes = 80};
    device.kind = BYTES_LITERAL("H100");
    list[0].inventory.devices = &device;
    list[0].inventory.devices_count = as_json; /* and so it is with GPUs */
    list[0].devices_used = 2;
    list[0].labels = &label;
    list[0].labels_count = as_json; /* without any there is no such column */
    list[1].name = BYTES_LITERAL("n2");
    list[1].host = BYTES_LITERAL("10.0.0.2");
    list[1].state = BYTES_LITERAL("suspect");
    const struct proto_nodes nodes = {.nodes = list, .nodes_count = COUNT_OF(list)};
    char *text = NULL;
    size_t length;
    FILE *to = open_memstream(&text, &length);
    node_view_list(&nodes, as_json, 80, to);
    (void)fclose(to);
    return text;
}

static void test_table(void **state)
{
    (void)state;
    char *text = shown(false);
    assert_string_equal(text, "NODE  STATE    CORES     MEMORY  REPLICAS  PRICE/HOUR\n"
                              "n1    up          64  502.9 GiB         3      2.1000\n"
                              "    HOST a-machine-with-a-long-name.rack-12.building-7.example.org\n"
                              "n2    suspect      -          -         0           -\n"
                              "    HOST 10.0.0.2\n");
    free(text);
}

static void test_json(void **state)
{
    (void)state;
    char *text = shown(true);
    assert_string_equal(
        text,
        "[{\"name\": \"n1\", \"state\": \"up\", \"host\": \"a-machine-with-a-long-name.rack-12.building-7.example.org\""
        ", \"cores\": 64, \"memory_bytes\": 540000000000, \"replicas\": 3, \"price\": \"2.10\", \"labels\": {\"gpu\": "
        "\"h100\"}, \"copies\": 0, \"devices_used\": 2, \"devices\": [{\"kind\": \"H100\", \"memory_bytes\": 80, "
        "\"uuid\": null, \"state\": \"ok\", \"fault\": null, \"foreign_bytes\": 0}], "
        "\"engines\": [], \"power\": \"manual\"},\n"
        " {\"name\": \"n2\", \"state\": \"suspect\", \"host\": \"10.0.0.2\", \"cores\": null, \"memory_bytes\": null, "
        "\"replicas\": 0, \"price\": null, \"labels\": {}, \"copies\": 0, \"devices_used\": 0, \"devices\": [], "
        "\"engines\": [], \"power\": \"manual\"}]\n");
    free(text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_table), cmocka_unit_test(test_json)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
