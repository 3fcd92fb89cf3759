// What the kernels share. All nodes must compute identical scores, so no
// multiplication may be fused with an addition (FMA). GCC fuses none in
// an ISO mode such as -std=c2x; clang needs the pragma.
#ifndef SNIPDB_VECTOR_CPU_H
#define SNIPDB_VECTOR_CPU_H

#if defined(__clang__)
#pragma STDC FP_CONTRACT OFF
#endif

#if defined(__x86_64__)
// The compiler makes two versions of the function, and the CPU decides at
// start-up which one runs.
#define MULTIVERSIONED __attribute__((target_clones("avx2", "default")))
#else
#define MULTIVERSIONED
#endif

// The instruction sets of hand-written kernels. Each includes those before it.
// On arm64 the compiler also uses NEON for the loops that have no such kernel.
#if defined(__aarch64__)
enum { SNIP_PORTABLE = 1, SNIP_NEON };
#else
enum { SNIP_PORTABLE = 1, SNIP_AVX2, SNIP_AVX512 };
#endif
#endif
