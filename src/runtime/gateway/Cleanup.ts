/** Frees what the gateway keeps for functions and versions that have left the catalog and stopped running. Each feature
 * compares its state with what remains, which also covers removals that happened while the node was down. */
import type * as Link from "../../contract/protocol/Link.ts"
import type * as Clock from "../../os/Clock.ts"
import type { Dispatcher } from "./dispatch/Dispatcher.ts"

export interface Remaining {
  readonly names: ReadonlySet<string>
  readonly versions: ReadonlyArray<Link.Version>
}

export type Step = (remaining: Remaining) => void

const delayMs = 2000

export class Cleanup {
  readonly #dispatcher: Dispatcher
  readonly #steps: ReadonlyArray<Step>
  #cancel: Clock.Cancel | undefined

  constructor(dispatcher: Dispatcher, steps: ReadonlyArray<Step>) {
    this.#dispatcher = dispatcher
    this.#steps = steps
  }

  /** Call this only once the catalog is complete. */
  schedule(): void {
    this.#cancel ??= this.#dispatcher.setTimer(delayMs, () => this.#run())
  }

  stop(): void {
    this.#cancel?.()
  }

  #run(): void {
    this.#cancel = undefined
    const { functions, local, pools } = this.#dispatcher
    const unlisted = [...pools.values(), ...local.tasks].map(({ manifest }) => manifest).filter(({ version }) =>
      !functions.versions.has(version)
    )
    if (unlisted.length > 0) this.schedule()

    const versions = [...functions.versions.values(), ...unlisted]
    const remaining = { versions, names: new Set(versions.map(({ name }) => name)) }
    for (const step of this.#steps) step(remaining)
  }
}
