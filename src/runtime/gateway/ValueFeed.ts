/** The gateway's copy of catalog values. A kind of value is copied here only if it defines `toGateway`. PURE.
 *
 * A node is not ready until the initial values have arrived. After a change, `Catalog.follow` waits until the
 * subscribers have seen it. The type parameter `A` is the return type of the kind's `toGateway`. */
import type * as Link from "../../contract/protocol/Link.ts"

/** Receives a new or changed value, or undefined if the value was withdrawn. Must not throw. */
type Subscriber<A> = (name: string, value: A | undefined) => void

interface Topic<A> {
  readonly values: Map<string, A>
  readonly subscribers: Array<Subscriber<A>>
}

export class ValueFeed {
  readonly #topics = new Map<string, Topic<unknown>>()

  /** Returns a live view of a kind's values, by name. */
  view<A>(kind: string): ReadonlyMap<string, A> {
    return this.#topic<A>(kind).values
  }

  /** Calls `subscriber` with each current value of a kind, and then with every change. */
  subscribe<A>(kind: string, subscriber: Subscriber<A>): void {
    const { subscribers, values } = this.#topic<A>(kind)
    subscribers.push(subscriber)
    for (const [name, value] of values) subscriber(name, value)
  }

  update(changes: ReadonlyArray<Link.Value> = []): void {
    for (const { kind, name, value } of changes) {
      const { subscribers, values } = this.#topic(kind)
      if (value === undefined) values.delete(name)
      else values.set(name, value)
      for (const subscriber of subscribers) subscriber(name, value)
    }
  }

  #topic<A>(kind: string): Topic<A> {
    let topic = this.#topics.get(kind)
    if (topic === undefined) this.#topics.set(kind, topic = { values: new Map(), subscribers: [] })
    return topic as Topic<A>
  }
}
