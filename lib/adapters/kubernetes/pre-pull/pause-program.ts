/**
 * Generates `pause`, the static Linux program that pre-pull pods run instead of an image's entrypoint. It needs no shell,
 * loader or libc, and is equivalent to:
 *
 *     sigset_t set = { SIGINT, SIGTERM };
 *     rt_sigprocmask(SIG_BLOCK, &set, NULL, 8);
 *     while (rt_sigtimedwait(&set, NULL, NULL, 8) == -EINTR) {}
 *     exit_group(0);
 *
 * It must wait for the signals explicitly, because PID 1 of a container has no default signal actions. The program is short
 * enough to list here, so that the build needs no cross-compiler and the repository contains no binary.
 */

/** Bytes, as `objdump -d` prints them. */
const x64 = [
  '6802400000', // push 0x4002 (the signal set)
  '31ff', // xor edi, edi (SIG_BLOCK)
  '4889e6', // mov rsi, rsp
  '31d2', // xor edx, edx
  '41ba08000000', // mov r10d, 8
  'b80e000000', // mov eax, 14 (rt_sigprocmask)
  '0f05', // syscall
  '4889e7', // wait: mov rdi, rsp
  '31f6', // xor esi, esi
  'b880000000', // mov eax, 128 (rt_sigtimedwait)
  '0f05', // syscall
  '83f8fc', // cmp eax, -4 (EINTR)
  '74ef', // je wait
  '31ff', // xor edi, edi
  'b8e7000000', // mov eax, 231 (exit_group)
  '0f05', // syscall
]

/** 32-bit words, as `objdump -d` prints them. */
const arm64 = [
  'd2880040', // mov x0, #0x4002 (the signal set)
  'f81f0fe0', // str x0, [sp, #-16]!
  'd2800000', // mov x0, #0 (SIG_BLOCK)
  '910003e1', // mov x1, sp
  'd2800002', // mov x2, #0
  'd2800103', // mov x3, #8
  'd28010e8', // mov x8, #135 (rt_sigprocmask)
  'd4000001', // svc #0
  '910003e0', // wait: mov x0, sp
  'd2800001', // mov x1, #0
  'd2801128', // mov x8, #137 (rt_sigtimedwait)
  'd4000001', // svc #0
  'b100101f', // cmn x0, #4 (EINTR)
  '54ffff60', // b.eq wait
  'd2800000', // mov x0, #0
  'd2800bc8', // mov x8, #94 (exit_group)
  'd4000001', // svc #0
]

/** Keyed by `process.arch`. `machine` is the `e_machine` value of ELF. */
const programs = {
  x64: { machine: 62, code: Buffer.from(x64.join(''), 'hex') },
  arm64: { machine: 183, code: Buffer.from(arm64.join(''), 'hex').swap32() },
}

const loadAddress = 0x40_0000n
const fileHeaderBytes = 64
const programHeaderBytes = 56
const codeOffset = fileHeaderBytes + 2 * programHeaderBytes

/** Wraps machine code in a 64-bit little-endian executable. The field names are those of elf(5). */
function elfExecutable(machine: number, code: Buffer): Buffer {
  const header = Buffer.alloc(fileHeaderBytes)
  header.write('\x7fELF\x02\x01\x01', 'latin1') // e_ident
  header.writeUInt16LE(2, 16) // e_type: ET_EXEC
  header.writeUInt16LE(machine, 18) // e_machine
  header.writeUInt32LE(1, 20) // e_version
  header.writeBigUInt64LE(loadAddress + BigInt(codeOffset), 24) // e_entry
  header.writeBigUInt64LE(BigInt(fileHeaderBytes), 32) // e_phoff
  header.writeUInt16LE(fileHeaderBytes, 52) // e_ehsize
  header.writeUInt16LE(programHeaderBytes, 54) // e_phentsize
  header.writeUInt16LE(2, 56) // e_phnum

  const sizeBytes = BigInt(codeOffset + code.length)
  const text = Buffer.alloc(programHeaderBytes)
  text.writeUInt32LE(1, 0) // p_type: PT_LOAD
  text.writeUInt32LE(5, 4) // p_flags: read and execute
  text.writeBigUInt64LE(loadAddress, 16) // p_vaddr
  text.writeBigUInt64LE(sizeBytes, 32) // p_filesz
  text.writeBigUInt64LE(sizeBytes, 40) // p_memsz
  text.writeBigUInt64LE(0x1_0000n, 48) // p_align: the largest page size of arm64

  const stack = Buffer.alloc(programHeaderBytes)
  stack.writeUInt32LE(0x6474_e551, 0) // p_type: PT_GNU_STACK
  stack.writeUInt32LE(6, 4) // p_flags: read and write
  return Buffer.concat([header, text, stack, code])
}

/** The executable for each value of `process.arch`. */
export function pausePrograms(): (readonly [arch: string, program: Buffer])[] {
  return Object.entries(programs).map(([arch, { machine, code }]) => [arch, elfExecutable(machine, code)])
}
