/* base/os/module: the optional parts of shoal, which are installed beside its programs. */
#ifndef SHOAL_BASE_OS_MODULE_H
#define SHOAL_BASE_OS_MODULE_H

#include <stdbool.h>
#include <stddef.h>

/* The path of a file in this program's folder. False: it is not there. */
bool module_beside(const char *name, char *out, size_t out_size);
/* That path of a program, whether it is there or not; the bare name if the folder is unknown. mem_free. */
char *module_program(const char *name);
/* Opens a shared object for the life of the process: the one beside this program, else the system's. NULL: *why says
 * what is missing, until this thread's next call. */
void *module_symbol(const char *name, const char *symbol, const char **why);

#endif
