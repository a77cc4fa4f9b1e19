/** Tests how flags, `function.json` and the Procfile combine into a version's commands. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TasksOption from "../../src/cli/options/TasksOption.ts"

const procfile = new Map([["web", "serve"], ["release", "migrate"], ["worker", "work"], ["clock", "tick"]])
const resolve = (...args: Parameters<typeof TasksOption.resolve>) => Effect.runSync(TasksOption.resolve(...args))
const reject = (...args: Parameters<typeof TasksOption.resolve>) =>
  Effect.runSync(Effect.flip(TasksOption.resolve(...args))).message

describe("TasksOption", () => {
  it("runs Procfile lines only after opting in, and says how", () => {
    assert.deepStrictEqual(resolve({}, {}, procfile), {})
    assert.match(TasksOption.notices({}, procfile).join(), /release, worker, clock\. .*--procfile/)
    const all = resolve({ scale: ["clock=0"] }, { procfile: true, processes: { worker: { count: 2 } } }, procfile)
    assert.deepStrictEqual(all, {
      release: { command: "migrate" },
      processes: { worker: { command: "work", count: 2 }, clock: { command: "tick", count: 0 } }
    })
    assert.isEmpty(TasksOption.notices(all, procfile))
    assert.deepStrictEqual(resolve({ scale: ["worker=3"] }, {}, procfile), {
      processes: { worker: { command: "work", count: 3 } }
    })
  })

  it("prefers flags to the file", () => {
    const file = { release: { command: "a", timeoutMs: 5000 }, processes: { mail: { command: "b", count: 4 } } }
    assert.deepStrictEqual(resolve({ release: "c", process: ["mail=X=1 d"] }, file), {
      release: { command: "c", timeoutMs: 5000 },
      processes: { mail: { command: "X=1 d", count: 4 } }
    })
  })

  it("runs the start command in the background if there is no web process", () => {
    assert.deepStrictEqual(resolve({ noWeb: true }, {}), { web: false, processes: { worker: { count: 1 } } })
  })

  it("explains invalid input", () => {
    assert.include(reject({ scale: ["wroker=2"] }, {}, procfile), "wroker has no command")
    assert.include(reject({ scale: ["worker=many"] }, {}, procfile), "0 to 64")
    assert.include(reject({ process: ["node worker.js"] }, {}), "NAME=COMMAND")
    assert.include(reject({ process: ["web=serve"] }, {}), "other than web")
    assert.include(reject({ release: " " }, {}), "shell command")
    assert.include(reject({ releaseTimeout: "1m" }, {}), "requires --release")
    assert.include(reject({ procfile: true }, {}), "no Procfile")
  })
})
