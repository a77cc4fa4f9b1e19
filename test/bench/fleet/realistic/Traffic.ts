/** Calls the realistic functions, and checks each response. Every third call to a function is a POST. */
import { hash } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"
import type { Cluster } from "../Cluster.ts"
import * as Fleet from "../Fleet.ts"
import type { Member } from "./Project.ts"

export interface Call {
  readonly name: string
  /** The ID of the order, if the call was a POST. */
  readonly order: number | undefined
  readonly sentAt: number
  readonly endedAt: number
  readonly hasWaited: boolean
  readonly problem: string | undefined
}

/** Adds a problem to each POST that ran more than once, or that succeeded without running. */
export const checkOrders = (calls: ReadonlyArray<Call>, orders: ReadonlyArray<number>): ReadonlyArray<Call> => {
  const placed = Map.groupBy(orders, (id) => id)
  return calls.map((call) => {
    if (call.order === undefined) return call
    const runs = placed.get(call.order)?.length ?? 0
    return runs > 1 || (runs === 0 && call.problem === undefined)
      ? { ...call, problem: `a POST ran ${runs} times` }
      : call
  })
}

export class Traffic {
  readonly #cluster: Pick<Cluster, "call">
  readonly #members: ReadonlyArray<Member>
  /** The hashes of the secret's values, oldest first. */
  readonly #keys: Array<string> = []
  readonly #counts = new Map<string, number>()
  #oldestValidKey = 0
  #serial = 0
  readonly #calls: Array<Promise<Call>> = []

  constructor(cluster: Pick<Cluster, "call">, members: ReadonlyArray<Member>) {
    this.#cluster = cluster
    this.#members = members
  }

  acceptKey(key: string): void {
    this.#keys.push(hash("sha256", key))
  }

  /** Calls that begin from now on fail unless they use the latest key. */
  revokeOldKeys(): void {
    this.#oldestValidKey = this.#keys.length - 1
  }

  /** Calls each function at its own interval, evenly staggered, until the process exits. */
  start(): void {
    for (const [index, member] of this.#members.entries()) {
      void sleep(member.intervalMs * index / this.#members.length)
        .then(() => setInterval(() => void this.#call(member), member.intervalMs))
    }
  }

  async callAll(): Promise<void> {
    await Fleet.inTurn(this.#members, (member) => this.#call(member))
  }

  /** Returns the calls that began since the last `take`, once they have ended. */
  take(): Promise<ReadonlyArray<Call>> {
    return Promise.all(this.#calls.splice(0))
  }

  #call(member: Member): Promise<Call> {
    const call = this.#send(member)
    this.#calls.push(call)
    return call
  }

  async #send({ hasSecret, name }: Member): Promise<Call> {
    const id = this.#serial++
    const oldestValidKey = this.#oldestValidKey
    const count = this.#counts.get(name) ?? 0
    this.#counts.set(name, count + 1)
    const isPost = count % 3 === 1
    const sentAt = performance.now()
    const reply = await this.#cluster.call(
      name,
      isPost
        ? { path: "/orders", body: JSON.stringify({ id, lines: [{ sku: "book", quantity: 1 }] }) }
        : { path: `/items/${id}` }
    )
    const value = `${isPost ? "order" : "item"} ${id}`
    const key = (hasSecret ? this.#keys : [null]).findIndex((key) =>
      reply.body === JSON.stringify({ name, key, value })
    )
    const problem = reply.status !== 200 || key < 0
      ? Fleet.describe(reply)
      : hasSecret && key < oldestValidKey
      ? "used a revoked key"
      : undefined
    const hasWaited = "x-shoal-start-wait" in reply.headers
    return { name, order: isPost ? id : undefined, sentAt, endedAt: performance.now(), hasWaited, problem }
  }
}
