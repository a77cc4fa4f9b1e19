/** Increments one key from several callers, and checks that each increment applied exactly once. */
import { randomUUID } from "node:crypto"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import { tally } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Store from "./Store.ts"

/** A call is `interrupted` if it ran on a node that failed, so that its increment may or may not have applied. */
export type Caller = (task: Store.Task) => Promise<Fleet.Reply | "interrupted">

const restMs = 20

export class Counter {
  readonly #key = randomUUID()
  readonly #sums: Array<number> = []
  readonly #failures: Array<string> = []
  readonly #loops: ReadonlyArray<Promise<void>>
  #highest = 0
  #interrupted = 0
  #isRunning = true
  #lastAt: number | undefined
  #pauseMs = 0

  constructor(callers: ReadonlyArray<Caller>) {
    this.#loops = callers.map((caller) => this.#loop(caller))
  }

  /** Waits for more acknowledgments than the calls in progress can account for. */
  async advance(): Promise<void> {
    const target = this.#sums.length + 10 * this.#loops.length
    await waitUntil("writes succeed", () => {
      if (this.#sums.length < target) throw new Error(tally(this.#failures))
      return true
    })
  }

  /** Reads the counter through each node, prints the outcome, and returns the longest time without an acknowledgment. */
  async finish(title: string, nodes: ReadonlyArray<number>): Promise<number> {
    await this.advance()
    this.#isRunning = false
    await Promise.all(this.#loops)
    const replies = await Fleet.inTurn(nodes, (node) => Store.send(node, { task: "total", key: this.#key }))
    const totals = replies.map(({ body }) => body)
    const count = this.#sums.length
    const repeated = count - new Set(this.#sums).size
    const isExact = repeated === 0 && this.#highest <= count + this.#interrupted &&
      totals.every((total) => total === `${this.#highest}`)
    console.log(
      `${title}: ${count} increments, ${this.#failures.length} failed, longest pause ${this.#pauseMs.toFixed(0)} ms,`,
      isExact ? "counter exact" : `counter NOT EXACT: it reads ${totals.join(", ")}, and ${repeated} sums were repeated`
    )
    if (this.#interrupted > 0) console.log(`  apart from ${this.#interrupted} calls that ran on the failed node`)
    if (this.#failures.length > 0) console.log(`  ${tally(this.#failures)}`)
    if (!isExact || this.#failures.length > 0) process.exitCode = 1
    return this.#pauseMs
  }

  async #loop(caller: Caller): Promise<void> {
    while (this.#isRunning) {
      await sleep(restMs)
      const reply = await caller({ task: "increment", key: this.#key, acknowledged: this.#highest })
      if (reply === "interrupted" || reply.status !== 200) {
        if (reply === "interrupted") this.#interrupted++
        else this.#failures.push(Fleet.describe(reply))
        continue
      }
      const now = performance.now()
      this.#pauseMs = Math.max(this.#pauseMs, now - (this.#lastAt ?? now))
      this.#lastAt = now
      this.#highest = Math.max(this.#highest, Number(reply.body))
      this.#sums.push(Number(reply.body))
    }
  }
}
