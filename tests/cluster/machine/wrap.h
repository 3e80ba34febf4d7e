/* wrap: defines the function that the linker calls in place of `name`, which stays within reach as __real_NAME. */
#ifndef SHOAL_TESTS_CLUSTER_MACHINE_WRAP_H
#define SHOAL_TESTS_CLUSTER_MACHINE_WRAP_H

#define WRAP(result, name, ...)                                                                                        \
    result __real_##name(__VA_ARGS__);                                                                                 \
    result __wrap_##name(__VA_ARGS__);                                                                                 \
    result __wrap_##name(__VA_ARGS__)

#endif
