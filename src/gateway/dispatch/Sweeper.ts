/** Times the looks at deadlines and connections: often while anything is under way, rarely at rest.
 *
 * Boundary: what is looked at, and what counts as under way, is decided by `look`. What begins something wakes it first, so
 * that time is measured from there. */

/** How many times longer the pause between two looks is at rest. */
export const restFactor = 50
/** So many looks find nothing under way before it rests: calls that come one after the other do not wake it each time. */
export const patience = 25

export interface Options {
  readonly everyMs: number
  /** Returns whether anything is under way that has to be looked at often. */
  readonly look: () => boolean
  /** Runs something later, unless what it returns is called before. Default: a timer. */
  readonly after?: (millis: number, run: () => void) => () => void
}

const afterTimer = (millis: number, run: () => void): () => void => {
  const timer = setTimeout(run, millis)
  return () => clearTimeout(timer)
}

export class Sweeper {
  readonly #options: Options
  #rests = false
  #idle = 0
  #cancel: (() => void) | undefined

  constructor(options: Options) {
    this.#options = options
  }

  start(): void {
    this.#next(this.#options.everyMs)
  }

  /** Something begins. */
  wake(): void {
    this.#idle = 0
    if (!this.#rests) return
    this.#rests = false
    this.#cancel?.()
    this.#options.look()
    this.start()
  }

  stop(): void {
    this.#rests = false
    this.#cancel?.()
  }

  #next(millis: number): void {
    const { after = afterTimer, everyMs, look } = this.#options
    this.#cancel = after(millis, () => {
      this.#idle = look() ? 0 : this.#idle + 1
      this.#rests = this.#idle >= patience
      this.#next(this.#rests ? everyMs * restFactor : everyMs)
    })
  }
}
