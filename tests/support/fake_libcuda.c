/* A stand-in for the driver's libcuda, as far as it lists GPUs: eight of 80 GiB. Programs find it by LD_LIBRARY_PATH. Without
 * $FAKE_GPUS (fake_driver.h) it tells no UUIDs. */
#include "tests/support/fake_driver.h"

enum { INVALID_DEVICE = 101, NOT_SUPPORTED = 801, NOT_READY = 802, MISMATCH = 803, UUID_BYTES = 16 };

int cuInit(unsigned flags)
{
    fake_hang();
    return fake_value(FAKE_DRIVER, "late") ? NOT_READY : fake_value(FAKE_DRIVER, "mismatch") ? MISMATCH : flags != 0;
}

/* Those after a lost one move up. */
int cuDeviceGet(int *device, int index)
{
    for (*device = 0; *device < fake_count(); ++*device) {
        index -= !fake_value(*device, "lost");
        if (index < 0) {
            return 0;
        }
    }
    return INVALID_DEVICE;
}

int cuDeviceGetUuid(unsigned char *uuid, int device)
{
    memset(uuid, 0xab, UUID_BYTES);
    uuid[UUID_BYTES - 1] = (unsigned char)device;
    return fake_is_scripted() ? 0 : NOT_SUPPORTED;
}

int cuDeviceGetUuid_v2(unsigned char *uuid, int device)
{
    return cuDeviceGetUuid(uuid, device);
}

int cuDeviceGetPCIBusId(char *text, int length, int device)
{
    return snprintf(text, (size_t)length, "0000:A%X:00.0", (unsigned)device) < 0;
}

int cuDeviceGetName(char *text, int length, int device)
{
    (void)device;
    return snprintf(text, (size_t)length, "Stand-in") < 0;
}

int cuDeviceTotalMem_v2(size_t *bytes, int device)
{
    (void)device;
    *bytes = fake_bytes;
    return 0;
}
