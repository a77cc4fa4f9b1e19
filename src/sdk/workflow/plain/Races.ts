/** Tells whether a step's promise has only lost races. A promise cannot be cancelled, so a `waitForEvent` that has lost
 * one would otherwise take the next event, and nothing would see it.
 *
 * `Promise.race` and `Promise.any` pass one callback to the `then` of all their inputs, after reading each one's
 * `constructor`. An `await` only reads that. Whatever is not known to have lost counts as listening. */

export interface Interest {
  listeners: number
  hasLost: boolean
  /** Those of the promises that `then` has derived from it. */
  readonly derived: Array<Interest>
}

export const makeInterest = (): Interest => ({ listeners: 0, hasLost: false, derived: [] })

/** The number of listeners that one race registers. */
const perRace = 2
const rivals = new WeakMap<object, Array<Interest>>()

const decide = (callback: object): void => {
  const all = rivals.get(callback) ?? []
  rivals.delete(callback)
  for (const interest of all.length > 1 ? all : []) {
    interest.listeners -= perRace
    interest.hasLost = true
  }
}

export const isAbandoned = ({ derived, hasLost, listeners }: Interest): boolean =>
  (hasLost || derived.length > 0) && listeners <= 0 && derived.every(isAbandoned)

/** Follows the listeners of a promise. Its rejection counts as handled, because a step that has lost a race may fail. */
export const follow = <A>(promise: Promise<A>, interest: Interest = makeInterest()): Promise<A> => {
  let wasRead = false
  let isChaining = false
  promise.catch(() => {})

  const get = (): PromiseConstructor => {
    if (!isChaining) interest.listeners++
    wasRead = !isChaining
    return Promise
  }
  const then = (onValue?: (value: A) => unknown, onError?: (error: unknown) => unknown): Promise<unknown> => {
    const inner = makeInterest()
    if (wasRead) interest.listeners++
    else interest.derived.push(inner)
    if (wasRead && typeof onValue === "function") rivals.getOrInsert(onValue, []).push(interest)
    isChaining = true
    const next = Promise.prototype.then.call(promise, (value: A) => {
      if (typeof onValue !== "function") return value
      decide(onValue)
      return onValue(value)
    }, onError)
    isChaining = false
    return follow(next, inner)
  }
  // oxlint-disable-next-line unicorn/no-thenable -- it replaces the promise's own method
  return Object.defineProperties(promise, { constructor: { get }, then: { value: then } })
}
