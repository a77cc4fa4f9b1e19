/** Sorts and encodes long function lists in batches, yielding in between so that the control plane stays responsive. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"

const batchSize = 256

interface Named {
  readonly name: string
}

const byName = (a: Named, b: Named): number => a.name < b.name ? -1 : 1

const merge = <A extends Named>(a: ReadonlyArray<A>, b: ReadonlyArray<A>): ReadonlyArray<A> => {
  const merged: Array<A> = []
  let j = 0
  for (const item of a) {
    for (let next = b[j]; next !== undefined && byName(next, item) < 0; next = b[++j]) merged.push(next)
    merged.push(item)
  }
  return merged.concat(b.slice(j))
}

/** Merges the groups into one list, sorted by name. */
export const sortByName = Effect.fnUntraced(function*<A extends Named>(groups: Iterable<ReadonlyArray<A>>) {
  let runs: Array<ReadonlyArray<A>> = []
  for (const group of groups) {
    runs.push([...group].sort(byName))
    yield* Effect.yieldNow
  }
  while (runs.length > 1) {
    const longer: Array<ReadonlyArray<A>> = []
    for (let i = 0; i < runs.length; i += 2) {
      longer.push(merge(runs[i] ?? [], runs[i + 1] ?? []))
      yield* Effect.yieldNow
    }
    runs = longer
  }
  return runs[0] ?? []
})

/** Encodes `items` as a single JSON array. `encode` must return the JSON array for one batch. */
export const encodeJsonArray = Effect.fnUntraced(function*<A>(
  items: ReadonlyArray<A>,
  encode: (some: ReadonlyArray<A>) => Effect.Effect<string>
) {
  const encoder = new TextEncoder()
  const chunks: Array<Uint8Array> = [encoder.encode("[")]
  for (let i = 0; i < items.length; i += batchSize) {
    const chunk = encoder.encode(`${i === 0 ? "" : ","}${(yield* encode(items.slice(i, i + batchSize))).slice(1, -1)}`)
    chunks.push(chunk)
    yield* Effect.yieldNow
  }
  return yield* Stream.mkUint8Array(Stream.fromArray([...chunks, encoder.encode("]")]))
})
