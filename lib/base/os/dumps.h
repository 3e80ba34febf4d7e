/* dumps: keeps prompts and keys out of core files. */
#ifndef SHOAL_BASE_OS_DUMPS_H
#define SHOAL_BASE_OS_DUMPS_H

/* For the beginning of a main function. Unless SHOAL_CORE_DUMPS is 1, neither this process nor any that it starts, such as an
 * inference server, leaves its memory on a disk when it crashes. */
void dumps_forbid(void);

#endif
