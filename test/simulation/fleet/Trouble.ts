/** Faults for a large simulated cluster, and the check that it has recovered. */
import type { Fleet } from "./Fleet.ts"

/** Deploys through one machine, and waits until all of `machines` run the new version. Returns how long the wait took. */
export const deployEverywhere = (fleet: Fleet, via: number, text: string, machines = fleet.running): number => {
  fleet.until("accept a deploy", () => fleet.tryDeploy(via, "hello", text).status === 200)
  return awaitServed(fleet, "hello", text, machines)
}

export const awaitServed = (fleet: Fleet, name: string, text: string, machines = fleet.running): number => {
  let left = machines
  return fleet.until(`serve ${name}`, () => {
    const responses = fleet.requestAll(left, `/function/${name}`)
    return (left = left.filter((_, at) => responses[at]?.body !== text)).length === 0
  })
}

/** Lets every node run for only a few milliseconds at a time. The pauses grow over the first third of `ms`, up to
 * `maxPauseMs`, as they do when load builds up. */
export const starve = (fleet: Fleet, ms: number, maxPauseMs: number): void => {
  const { world } = fleet
  const began = world.now
  for (const machine of fleet.machines.values()) {
    const pause = (): void => {
      if (world.now >= began + ms) return
      machine.setPaused(true)
      world.after(world.random() * maxPauseMs * Math.min(1, 3 * (world.now - began) / ms), () => {
        machine.setPaused(false)
        world.after(5, pause)
      })
    }
    pause()
  }
}
