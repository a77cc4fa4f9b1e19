/** Detects wall clock jumps, which do not affect the protocol but make log timestamps misleading. PURE. */

/** Smaller adjustments are routine and are ignored. */
const minJumpMs = 60_000

export class ClockJumps {
  private offset: number | undefined

  /** Returns how far the wall clock has jumped since the last call, in milliseconds, or undefined if there was no
   * jump. */
  check(monotonic: number, wall: number): number | undefined {
    const offset = wall - monotonic
    const jumped = offset - (this.offset ?? offset)
    this.offset = offset
    return Math.abs(jumped) < minJumpMs ? undefined : jumped
  }
}
