//! `memcpy`, `memmove`, `memcmp` and `bcmp` for the x86-64 musl build.
//!
//! musl copies with `rep movs` whatever the length, and compares byte by byte. Most of a server's
//! calls are short, so these functions took almost a fifth of the CPU time of a put.
//!
//! - They are defined in the binary, not the library, so that programs that embed Coracle keep
//!   their libc's versions.
//! - They replace all of musl's versions at once, because musl's `memmove` needs a symbol from its
//!   `memcpy`.
//! - They are written in assembly, because LLVM would compile a copy loop to a call of `memcpy`.
//! - They use only SSE2, because they run before `main` and musl has no IFUNC.
//! - They access no byte outside their arguments.

// Both functions follow the System V ABI: the arguments are in rdi, rsi and rdx.
std::arch::global_asm!(
    r#"
    .pushsection .text.coracle_memory_functions, "ax", @progbits

    .p2align 6
    .globl coracle_memmove
    .type coracle_memmove, @function
coracle_memmove:
    .cfi_startproc
    # Up to 128 bytes: loads the head and the tail, which may overlap, before it stores either.
    mov rax, rdi
    cmp rdx, 16
    jb .Lmove_under_16
    movups xmm0, [rsi]
    movups xmm7, [rsi + rdx - 16]
    cmp rdx, 32
    jbe .Lstore_32
    movups xmm1, [rsi + 16]
    movups xmm6, [rsi + rdx - 32]
    cmp rdx, 64
    jbe .Lstore_64
    movups xmm2, [rsi + 32]
    movups xmm3, [rsi + 48]
    movups xmm4, [rsi + rdx - 64]
    movups xmm5, [rsi + rdx - 48]
    cmp rdx, 128
    ja .Lmove_middle
.Lstore_128:
    movups [rax + 32], xmm2
    movups [rax + 48], xmm3
    movups [rax + rdx - 64], xmm4
    movups [rax + rdx - 48], xmm5
.Lstore_64:
    movups [rax + 16], xmm1
    movups [rax + rdx - 32], xmm6
.Lstore_32:
    movups [rax], xmm0
    movups [rax + rdx - 16], xmm7
    ret

.Lmove_under_16:
    cmp edx, 8
    jb .Lmove_under_8
    mov rcx, [rsi]
    mov rsi, [rsi + rdx - 8]
    mov [rdi], rcx
    mov [rdi + rdx - 8], rsi
    ret
.Lmove_under_8:
    cmp edx, 4
    jb .Lmove_under_4
    mov ecx, [rsi]
    mov esi, [rsi + rdx - 4]
    mov [rdi], ecx
    mov [rdi + rdx - 4], esi
    ret
.Lmove_under_4:
    test edx, edx
    jz .Lmoved
    mov r8d, edx
    shr r8d, 1
    movzx ecx, byte ptr [rsi]
    movzx r9d, byte ptr [rsi + r8]
    movzx esi, byte ptr [rsi + rdx - 1]
    mov [rdi], cl
    mov [rdi + r8], r9b
    mov [rdi + rdx - 1], sil
.Lmoved:
    ret

    # The first and last 64 bytes wait in xmm0 to xmm7. In between, the stores are aligned.
.Lmove_middle:
    mov r8, rdi
    sub r8, rsi
    cmp r8, rdx
    jb .Lmove_backward
    sub rsi, rdi
    lea r9, [rdi + rdx - 64]
    add rdi, 64
    and rdi, -64
    cmp rdx, {LONG_COPY}
    jae .Lmove_long
.Lforward:
    movups xmm8, [rdi + rsi]
    movups xmm9, [rdi + rsi + 16]
    movups xmm10, [rdi + rsi + 32]
    movups xmm11, [rdi + rsi + 48]
    movaps [rdi], xmm8
    movaps [rdi + 16], xmm9
    movaps [rdi + 32], xmm10
    movaps [rdi + 48], xmm11
    add rdi, 64
    cmp rdi, r9
    jb .Lforward
    jmp .Lstore_128

    # `rep movsb` is slow if the source is just after the destination. On Zen 3 it also is if the
    # destination is just after the source within a page.
.Lmove_long:
    cmp rsi, 64
    jb .Lforward
    dec r8d
    and r8d, 4095
    cmp r8d, 63
    jb .Lforward
    add rsi, rdi
    mov rcx, r9
    sub rcx, rdi
    rep movsb
    jmp .Lstore_128

    # The destination starts inside the source.
.Lmove_backward:
    sub rsi, rdi
    lea r9, [rdi + 64]
    lea rdi, [rdi + rdx - 1]
    and rdi, -64
.Lbackward:
    sub rdi, 64
    movups xmm8, [rdi + rsi]
    movups xmm9, [rdi + rsi + 16]
    movups xmm10, [rdi + rsi + 32]
    movups xmm11, [rdi + rsi + 48]
    movaps [rdi], xmm8
    movaps [rdi + 16], xmm9
    movaps [rdi + 32], xmm10
    movaps [rdi + 48], xmm11
    cmp rdi, r9
    ja .Lbackward
    jmp .Lstore_128
    .cfi_endproc
    .size coracle_memmove, . - coracle_memmove

    .p2align 6
    .globl coracle_memcmp
    .type coracle_memcmp, @function
coracle_memcmp:
    .cfi_startproc
    cmp rdx, 16
    jb .Lcompare_under_16
    xor ecx, ecx
    sub rdx, 16
    # The last block overlaps the one before it.
.Lcompare_block:
    movdqu xmm0, [rdi + rcx]
    movdqu xmm1, [rsi + rcx]
    pcmpeqb xmm0, xmm1
    pmovmskb eax, xmm0
    xor eax, 0xffff
    jnz .Lblock_differs
    cmp rcx, rdx
    je .Lcompared
    add rcx, 16
    cmp rcx, rdx
    cmova rcx, rdx
    jmp .Lcompare_block
.Lblock_differs:
    bsf eax, eax
    add rcx, rax
    movzx eax, byte ptr [rdi + rcx]
    movzx ecx, byte ptr [rsi + rcx]
    sub eax, ecx
.Lcompared:
    ret

.Lcompare_under_16:
    cmp edx, 8
    jb .Lcompare_under_8
    mov r8, [rdi]
    mov r9, [rsi]
    cmp r8, r9
    jne .Lcompare_words
    mov r8, [rdi + rdx - 8]
    mov r9, [rsi + rdx - 8]
    # As big-endian numbers, r8 and r9 are ordered like their bytes.
.Lcompare_words:
    bswap r8
    bswap r9
    xor eax, eax
    cmp r8, r9
    seta al
    sbb eax, 0
    ret
.Lcompare_under_8:
    cmp edx, 4
    jb .Lcompare_under_4
    mov r8d, [rdi + rdx - 4]
    mov r9d, [rsi + rdx - 4]
    mov eax, [rdi]
    mov ecx, [rsi]
    shl r8, 32
    shl r9, 32
    or r8, rax
    or r9, rcx
    jmp .Lcompare_words
.Lcompare_under_4:
    xor eax, eax
.Lcompare_byte:
    sub edx, 1
    jb .Lcompared
    movzx eax, byte ptr [rdi]
    movzx ecx, byte ptr [rsi]
    inc rdi
    inc rsi
    sub eax, ecx
    jz .Lcompare_byte
    ret
    .cfi_endproc
    .size coracle_memcmp, . - coracle_memcmp

    .if {IS_MUSL}
    .globl memcpy, memmove, memcmp, bcmp
    .set memcpy, coracle_memmove
    .set memmove, coracle_memmove
    .set memcmp, coracle_memcmp
    .set bcmp, coracle_memcmp
    .endif

    .popsection
    "#,
    // The minimum length at which `rep movsb` amortizes its start-up cost.
    LONG_COPY = const 1024,
    // With another C library, only the tests call these functions.
    IS_MUSL = const cfg!(target_env = "musl") as u8,
);

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::{ptr, slice};

    unsafe extern "C" {
        fn coracle_memmove(to: *mut u8, from: *const u8, length: usize) -> *mut u8;
        fn coracle_memcmp(left: *const u8, right: *const u8, length: usize) -> i32;
    }

    const PAGE_BYTES: usize = 4096;

    /// Test lengths on both sides of each size threshold in the assembly.
    fn test_lengths() -> impl Iterator<Item = usize> {
        (0..=260).chain([1023, 1024, 1025, 1088, 4096, 4161])
    }

    fn compare(left: &[u8], right: &[u8]) -> i32 {
        assert_eq!(left.len(), right.len());
        // SAFETY: both slices have this length.
        unsafe { coracle_memcmp(left.as_ptr(), right.as_ptr(), left.len()) }.signum()
    }

    fn move_within(buffer: &mut [u8], from: usize, to: usize, length: usize) {
        assert!(from.max(to) + length <= buffer.len());
        let start = buffer.as_mut_ptr();
        // SAFETY: both ranges are inside the buffer.
        unsafe {
            assert_eq!(coracle_memmove(start.add(to), start.add(from), length), start.add(to))
        }
    }

    #[test]
    fn memmove_changes_only_its_destination_at_any_alignment_and_overlap() {
        // The pattern repeats with a prime period, so that a block copied to the wrong offset is
        // detected.
        let original: Vec<u8> = (0..3 * PAGE_BYTES).map(|at| (at % 251) as u8).collect();
        let mut buffer = original.clone();
        for length in test_lengths() {
            let near = (0..=66).chain([length.max(1) - 1, length, length + 1]);
            for distance in near.chain([PAGE_BYTES, PAGE_BYTES + 1, PAGE_BYTES + 64]) {
                for low in (64..128).step_by(if distance % 16 == 1 { 1 } else { 21 }) {
                    for (from, to) in [(low, low + distance), (low + distance, low)] {
                        move_within(&mut buffer, from, to, length);
                        let end = to + length;
                        let is_right = buffer[to..end] == original[from..from + length]
                            && buffer[..to] == original[..to]
                            && buffer[end..] == original[end..];
                        assert!(is_right, "{length} bytes from {from} to {to}");
                        buffer[to..end].copy_from_slice(&original[to..end]);
                    }
                }
            }
        }
    }

    #[test]
    fn memcmp_compares_the_first_mismatched_byte_as_unsigned() {
        for length in test_lengths() {
            let (mut left, mut right) = (vec![7; length + 1], vec![7; length + 4]);
            let (left, right) = (&mut left[1..], &mut right[4..]);
            assert_eq!(compare(left, right), 0, "{length} bytes");
            for at in (0..length).rev() {
                (left[at], right[at]) = (0x7f, 0x80);
                let signs = [compare(left, right), compare(right, left)];
                assert_eq!(signs, [-1, 1], "byte {at} of {length}");
                // Reverse the ordering at this byte, so that the next iteration gets the right sign
                // only from the first mismatch.
                (left[at], right[at]) = (0xff, 0);
            }
        }
    }

    #[test]
    fn memory_functions_do_not_read_out_of_bounds() {
        let size = 3 * PAGE_BYTES;
        // SAFETY: only this test uses the new mapping, and the slice excludes the guard pages.
        let buffer = unsafe {
            let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
            let start =
                libc::mmap(ptr::null_mut(), size + 2 * PAGE_BYTES, libc::PROT_NONE, flags, -1, 0);
            assert_ne!(start, libc::MAP_FAILED);
            let inner = start.byte_add(PAGE_BYTES);
            assert_eq!(libc::mprotect(inner, size, libc::PROT_READ | libc::PROT_WRITE), 0);
            slice::from_raw_parts_mut(black_box(inner.cast::<u8>()), size)
        };
        for length in test_lengths() {
            let last = size - length;
            for (from, to) in [(0, last), (last, 0), (0, 1), (last, last - 1), (last - 1, last)] {
                move_within(buffer, from, to, length);
                assert_eq!(compare(&buffer[from..][..length], &buffer[to..][..length]), 0);
            }
        }
    }
}
