/** Measures what developers and operators wait for, at default settings. A part throws if it gets a wrong response. */
import * as Development from "./Development.ts"
import * as Operations from "./Operations.ts"

const parts = {
  start: Development.start,
  reload: Development.reload,
  shared: Development.shared,
  deploy: Operations.deploy,
  restore: Operations.restore
}

export const names = Object.keys(parts)

export const defaults = { parts: names.join(), rounds: 5, sharing: 30, functions: 50, keys: 90_000 }

export const run = async (options: typeof defaults): Promise<boolean> => {
  for (const [name, measure] of Object.entries(parts)) {
    if (options.parts.split(",").includes(name)) await measure(options)
  }
  return true
}
