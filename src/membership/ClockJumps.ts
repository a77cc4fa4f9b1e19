/** Detects wall clock jumps, which do not affect the protocol but make log timestamps misleading. PURE. */

/** Smaller adjustments are routine and are ignored. */
const minJumpMs = 60_000

export class ClockJumps {
  private offset: number | undefined

  /** Returns how far the wall clock jumped since the last call, in milliseconds, or undefined if it did not. */
  check(monotonic: number, wall: number): number | undefined {
    const offset = wall - monotonic
    const jumped = offset - (this.offset ?? offset)
    this.offset = offset
    return Math.abs(jumped) < minJumpMs ? undefined : jumped
  }
}
