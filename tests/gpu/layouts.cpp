// The stand-in's tensor cores have the fragments that NVIDIA's CuTe describes. Operands are placed, and results read, by
// CuTe's tables alone. outside.py compiles and runs this; it needs no GPU.
#include <cstdio>
#include <cstdlib>

#include <cute/tensor.hpp>

extern "C" {
#include "tests/support/device_tensor.h"
}

// Small integers, whose products and sums are exact in every type.
template <class Instruction> static int wrong_products(void (*stand_in)(const tensor_lane *))
{
    using Traits = cute::MMA_Traits<Instruction>;
    using Input = typename Traits::ValTypeA;
    constexpr int depth = 32 / sizeof(Input);
    int a[16 * depth], b[8 * depth], wrong = 0; // a[m + 16 k], b[n + 8 k]
    alignas(4) Input own_a[TENSOR_LANES][depth / 2], own_b[TENSOR_LANES][depth / 4];
    typename Traits::ValTypeC own_c[TENSOR_LANES][4];
    tensor_lane lanes[TENSOR_LANES];
    for (int &value : a)
        value = std::rand() % 201 - 100;
    for (int &value : b)
        value = std::rand() % 201 - 100;
    for (int lane = 0; lane < TENSOR_LANES; lane++) {
        for (int i = 0; i < depth / 2; i++)
            own_a[lane][i] = Input(a[typename Traits::ALayout{}(lane, i)]);
        for (int i = 0; i < depth / 4; i++)
            own_b[lane][i] = Input(b[typename Traits::BLayout{}(lane, i)]);
        for (int i = 0; i < 4; i++)
            own_c[lane][i] = typename Traits::CLayout{}(lane, i);
        lanes[lane] = {own_c[lane], own_a[lane], own_b[lane]};
    }
    stand_in(lanes);
    for (int i = 0; i < TENSOR_LANES * 4; i++) {
        const int place = typename Traits::CLayout{}(i / 4, i % 4); // m + 16 n
        int want = place;
        for (int k = 0; k < depth; k++)
            want += a[place % 16 + 16 * k] * b[place / 16 + 8 * k];
        wrong += own_c[i / 4][i % 4] != want;
    }
    return wrong;
}

// These tables count bits.
static int wrong_loads()
{
    using Traits = cute::Copy_Traits<cute::SM75_U16x8_LDSM_T>;
    alignas(16) uint16_t from[TENSOR_LANES][8], to[TENSOR_LANES][8];
    tensor_lane lanes[TENSOR_LANES];
    int wrong = 0;
    for (int i = 0; i < TENSOR_LANES * 8; i++) {
        from[i / 8][i % 8] = Traits::SrcLayout{}(i / 8, i % 8 * 16);
        lanes[i / 8] = {to[i / 8], from[i / 8], nullptr};
    }
    tensor_load_transposed(lanes);
    for (int i = 0; i < TENSOR_LANES * 8; i++)
        wrong += to[i / 8][i % 8] != Traits::DstLayout{}(i / 8, i % 8 * 16);
    return wrong;
}

int main()
{
    std::printf("wrong: s8=%d f16=%d bf16=%d ldmatrix=%d\n",
                wrong_products<cute::SM80_16x8x32_S32S8S8S32_TN>(tensor_mma_s8),
                wrong_products<cute::SM80_16x8x16_F32F16F16F32_TN>(tensor_mma_f16),
                wrong_products<cute::SM80_16x8x16_F32BF16BF16F32_TN>(tensor_mma_bf16), wrong_loads());
}
