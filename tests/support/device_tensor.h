/* device_tensor: the instructions of tensor cores, for the stand-in of a GPU (device_host.h). Each is carried out once, on
 * the operands of a warp's 32 lanes. tests/gpu/layouts.cpp compares their fragments with NVIDIA's tables. */
#ifndef SHOAL_TESTS_SUPPORT_DEVICE_TENSOR_H
#define SHOAL_TESTS_SUPPORT_DEVICE_TENSOR_H

enum { TENSOR_LANES = 32 };

/* The registers of one lane. */
struct tensor_lane {
    void *c; /* four words; the results */
    const void *a, *b;
};

/* How floats are summed: so many products at a time are aligned to the largest exponent and cut after so many bits, and
 * their sum is rounded towards zero. Tests may change it; with few bits, the device is a broken one. */
struct tensor_rounding {
    int terms, bits;
};
/* clang-format off */
#define TENSOR_H100 {16, 25}
#define TENSOR_A100 {8, 24}
/* clang-format on */
extern struct tensor_rounding tensor_rounding;

void tensor_mma_s8(const struct tensor_lane *lanes);
void tensor_mma_f16(const struct tensor_lane *lanes);
void tensor_mma_bf16(const struct tensor_lane *lanes);
/* ldmatrix.x4.trans; `a` is the lane's row. A bank conflict ends the program. */
void tensor_load_transposed(const struct tensor_lane *lanes);

#endif
