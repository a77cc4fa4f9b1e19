/** Rendezvous hashing. All nodes map a given key to the same member. When a member is added or removed, the only keys
 * that move are those that it gains or loses. PURE. */
import { hash } from "../../swim/TextHash.ts"

/** Returns up to `count` candidates in order of preference. */
export const order = <M extends { readonly id: string }>(
  key: string,
  candidates: ReadonlyArray<M>,
  count: number
): Array<M> => {
  const rest = [...candidates]
  const out: Array<M> = []
  while (out.length < count) {
    const best = pick(key, rest)
    if (best === undefined) break
    out.push(best)
    rest.splice(rest.indexOf(best), 1)
  }
  return out
}

/** Returns the highest-scoring candidate for the key. The smaller ID wins a tie. */
export const pick = <M extends { readonly id: string }>(key: string, candidates: ReadonlyArray<M>): M | undefined => {
  const seed = hash(key)
  let best: M | undefined
  let bestScore = -1
  for (const candidate of candidates) {
    const score = hash(candidate.id, seed)
    if (score > bestScore || (score === bestScore && best !== undefined && candidate.id < best.id)) {
      best = candidate
      bestScore = score
    }
  }
  return best
}
