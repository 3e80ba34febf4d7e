/* base/os/authorities: where this system keeps its certificate authorities. The archive carries Debian's OpenSSL and libcurl to other
 * systems, and those two look only where Debian has them. */
#ifndef SHOAL_BASE_OS_AUTHORITIES_H
#define SHOAL_BASE_OS_AUTHORITIES_H

/* NULL: the libraries' default will do, or there is no such file. */
const char *authorities_file(void);

#endif
