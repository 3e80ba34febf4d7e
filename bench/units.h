/* bench/units: measured values as people read them, to three significant digits. Pure. */
#ifndef SHOAL_BENCH_UNITS_H
#define SHOAL_BENCH_UNITS_H

enum unit {
    UNIT_NUMBER,  /* 0.0123, 12.3, 12,345 */
    UNIT_MS,      /* given in milliseconds: 12.3 ms, 1.23 s */
    UNIT_CLOCK,   /* given in seconds: 45 s, 2 min 30 s, 6 h, 2 d 12 h */
    UNIT_PERCENT, /* given as a share: 99.5%. Only 0 and 1 are shown as 0% and 100% */
};

struct units_text {
    char text[40];
};

/* NAN is "-". The result lives until the end of the caller's expression, so it can be an argument of printf. */
struct units_text units_write(double value, enum unit unit);
#define UNITS(value, unit) (units_write((double)(value), (unit)).text)

#endif
