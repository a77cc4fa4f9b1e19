/** A seeded random number generator (sfc32). Not cryptographically secure. PURE.
 *
 * Invariants: M7 (a seed produces the same sequence on every platform). */
export interface Prng {
  a: number
  b: number
  c: number
  d: number
}

/** Returns an unsigned 32-bit integer. */
export const next = (self: Prng): number => {
  const t = (((self.a + self.b) | 0) + self.d) | 0
  self.d = (self.d + 1) | 0
  self.a = self.b ^ (self.b >>> 9)
  self.b = (self.c + (self.c << 3)) | 0
  self.c = (self.c << 21) | (self.c >>> 11)
  self.c = (self.c + t) | 0
  return t >>> 0
}

export const make = (seed: number): Prng => {
  const self: Prng = { a: 0x9e3779b9, b: seed | 0, c: Math.floor(seed / 4294967296) | 0, d: 1 }
  for (let i = 0; i < 12; i++) next(self)
  return self
}

/** Returns a number in [0, 1). */
export const float = (self: Prng): number => next(self) / 4294967296

/** Returns an integer in [0, bound). */
export const below = (self: Prng, bound: number): number => Math.floor(float(self) * bound)

/** Returns a number in [value * (1 - spread), value * (1 + spread)). */
export const jitter = (self: Prng, value: number, spread: number): number =>
  value * (1 - spread + 2 * spread * float(self))
