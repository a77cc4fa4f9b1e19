/** Runs jobs as lanes become free. */
import * as Plan from "./Plan.ts"

export interface Options extends Pick<Plan.State, "hasNamespaces" | "lanes"> {
  readonly run: (job: Plan.Job) => Promise<unknown>
  /** Packs and installs the checkout, and returns whether that succeeded. */
  readonly install: () => Promise<boolean>
}

/** Returns the jobs that could not start, because the installation failed. */
export const drain = async (jobs: ReadonlyArray<Plan.Job>, options: Options): Promise<ReadonlyArray<Plan.Job>> => {
  const waiting = new Set(jobs)
  const running = new Set<Plan.Job>()
  const pending = new Set<Promise<unknown>>()
  let isInstalled = false

  const track = (work: Promise<unknown>): void => {
    const tracked = work.then(() => void pending.delete(tracked))
    pending.add(tracked)
  }

  if (jobs.some(({ tasks }) => tasks[0].kind !== "compute")) {
    track(options.install().then((succeeded) => isInstalled = succeeded))
  }

  for (;;) {
    const job = Plan.next({ ...options, isInstalled, waiting: [...waiting], running: [...running] })
    if (job !== undefined) {
      waiting.delete(job)
      running.add(job)
      track(options.run(job).then(() => running.delete(job)))
    } else if (pending.size > 0) {
      await Promise.race(pending)
    } else {
      return [...waiting]
    }
  }
}
