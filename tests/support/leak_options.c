/* support/leak_options: LeakSanitizer's options, linked into every program that is built with AddressSanitizer.
 *
 * glibc takes the thread-local variables of a module from malloc. If their block happens to start 16 bytes into a page,
 * clang 14's runtime reads the block's bounds from a header that glibc doesn't write, and the search for leaks crashes
 * at exit with "Tracer caught signal 11". The search doesn't need those bounds: it follows the pointers in all blocks
 * that the dynamic linker has allocated. */
const char *__lsan_default_options(void);
const char *__lsan_default_options(void)
{
    return "intercept_tls_get_addr=0";
}
