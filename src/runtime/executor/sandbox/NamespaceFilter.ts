/** A seccomp filter that stops a sandbox from creating user namespaces, for a bubblewrap without `--disable-userns`.
 *
 * In such a namespace, a function could mount file systems in memory and reach much more of the kernel. */

interface Calls {
  /** The architecture's `AUDIT_ARCH_*` value. */
  readonly arch: number
  readonly clone: number
  readonly unshare: number
}

const calls: Readonly<Record<string, Calls>> = {
  x64: { arch: 0xc000003e, clone: 56, unshare: 272 },
  arm64: { arch: 0xc00000b7, clone: 220, unshare: 97 }
}
const clone3 = 435
const x32Calls = 0x40000000
const newUser = 0x10000000

const load = 0x20
const ifEqual = 0x15
const ifAtLeast = 0x35
const ifSet = 0x45
const finish = 0x06
/** Offsets in `struct seccomp_data`. */
const field = { call: 0, arch: 4, firstArgument: 16 }
const result = { allow: 0x7fff0000, EPERM: 0x50001, ENOSYS: 0x50026 }

/** Returns the filter as classic BPF, or undefined for an unknown architecture. */
export const make = (architecture: string): Uint8Array | undefined => {
  const known = calls[architecture]
  if (known === undefined) return undefined
  // A jump gives the number of instructions to skip if its test passes, and if it fails.
  const program: ReadonlyArray<readonly [code: number, value: number, pass?: number, fail?: number]> = [
    [load, field.arch],
    // 32-bit programs number their calls differently.
    [ifEqual, known.arch, 0, 9],
    [load, field.call],
    [ifAtLeast, x32Calls, 7, 0],
    // A filter cannot read the flags of `clone3`. After ENOSYS, the C library falls back to `clone`.
    [ifEqual, clone3, 6, 0],
    [ifEqual, known.clone, 1, 0],
    [ifEqual, known.unshare, 0, 2],
    [load, field.firstArgument],
    [ifSet, newUser, 1, 0],
    [finish, result.allow],
    [finish, result.EPERM],
    [finish, result.ENOSYS]
  ]
  const words = program.flatMap(([code, value, pass = 0, fail = 0]) => [code | pass << 16 | fail << 24, value])
  return new Uint8Array(Uint32Array.from(words).buffer)
}
