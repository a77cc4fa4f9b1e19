/** Tells which requests to an example's processes coincided with a stall of the machine. */

/** In milliseconds since the epoch. */
export type Period = Readonly<Record<"start" | "end", number>>

/** The module that makes a process print its stalls. */
export const meter = new URL("StallMeterMain.ts", import.meta.url)

export const parse = (output: string): ReadonlyArray<Period> =>
  Array.from(output.matchAll(/stall (\d+) (\d+)/g), ([, start, end]) => ({ start: Number(start), end: Number(end) }))

/** Returns a request's result, and when it ran by the meter's clock. */
export const during = async <A>(request: () => Promise<A>): Promise<readonly [A, Period]> => {
  const start = Date.now()
  return [await request(), { start, end: Date.now() }]
}

/** How long a takeover can fail updates after the stall that caused it. */
const takeoverMs = 2000

/** A master that the machine stalls for a second is replaced as if it had crashed, which fails the updates in flight. */
export const follows = (request: Period) => (stall: Period): boolean =>
  request.end >= stall.start && request.start <= stall.end + takeoverMs
