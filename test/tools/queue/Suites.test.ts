import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Yaml from "yaml"
import { simulations } from "../../simulation/main.ts"
import * as PreviousRelease from "../PreviousRelease.ts"
import * as Projects from "../Projects.ts"
import * as Gate from "./Gate.ts"
import * as Seeds from "./Seeds.ts"
import * as Selection from "./Selection.ts"
import * as Suites from "./Suites.ts"

const root = Path.resolve(import.meta.dirname, "../../..")
const files = Fs.globSync("{src,test}/**/*.test.{ts,js,mjs}", {
  cwd: root,
  exclude: ["**/node_modules", "test/compat"]
})

const tasksOf = (args: string, history = {}) =>
  Selection.select(args.split(" ").filter(Boolean), history).jobs.flatMap(({ tasks }) => tasks)
const idsOf = (args: string, history = {}) => tasksOf(args, history).map(({ id }) => id).sort()

describe("CI levels", () => {
  it("run every test file in the full or the extended level", () => {
    assert.isNotEmpty(files)
    assert.isEmpty(new Set(files).difference(new Set(idsOf("--full --extended"))))
  })

  it("run every simulation that `npm run sim` lists", () => {
    const lines = tasksOf("--full --extended").map(({ command }) => command([]))
    const isRun = (name: string): boolean =>
      lines.some((line) => line.some((word) => word.includes("simulation/main.ts")) && line.includes(name))
    assert.deepStrictEqual(Object.keys(simulations).filter((name) => !isRun(name)), [])
  })

  it("start scheduled sweeps at a seed that no earlier run has used", () => {
    const onRun = (run: string) => Seeds.first({ GITHUB_EVENT_NAME: "schedule", GITHUB_RUN_NUMBER: run })
    assert.isAtLeast(onRun("1"), 1 + 4000)
    assert.isAtLeast(onRun("8"), onRun("7") + 4000)
    assert.strictEqual(Seeds.first({ GITHUB_EVENT_NAME: "push", GITHUB_RUN_NUMBER: "7" }), 1)
    assert.strictEqual(Seeds.first({ SHOAL_FIRST_SEED: "70001" }), 70_001)
    assert.throws(() => Seeds.first({ SHOAL_FIRST_SEED: "x" }), "SHOAL_FIRST_SEED")
  })

  it("give each task its own ID", () => {
    assert.lengthOf(Suites.tasks, new Set(Suites.tasks.map(({ id }) => id)).size)
  })

  it("run the examples' tests, through the files that import them", () => {
    const importers = files.filter((file) => file.startsWith("test/examples/"))
      .map((file) => Fs.readFileSync(Path.join(root, file), "utf8")).join("")
    // The notes app has packages of its own. `Guides.test.ts` installs them, and runs its `npm test`.
    const examples = Fs.globSync("examples/**/*.test.ts", { cwd: root, exclude: ["**/node_modules", "examples/notes"] })
    assert.isNotEmpty(examples)
    assert.deepStrictEqual(examples.filter((file) => !importers.includes(`import "../../${file}"`)), [])
  })

  it("name only existing files, so that renaming one cannot take it out of the gate", () => {
    assert.includeMembers(files, [...Suites.listedFiles])
    for (const name of Gate.always) assert.isNotEmpty(idsOf(`--gate ${name}`))
  })

  it("run `npm test`, and every slow and io test, in the gate", () => {
    assert.includeMembers(idsOf(""), (["unit", "smoke", "slow", "io", "shared"] as const).flatMap(Projects.filesOf))
    const { tasks } = Selection.select([], {}).jobs.find(({ name }) => name === "test") ?? assert.fail()
    assert.deepStrictEqual(tasks[0].command(tasks.map(({ id }) => id)), ["npm", "test"])
  })

  it("check every release's data in the gate, and the upgrade from the last release", () => {
    const releases = Fs.readdirSync(Path.join(root, "test/compat")).filter((name) => /^\d/.test(name))
    const gate = idsOf("")
    assert.deepStrictEqual(releases.filter((each) => !gate.some((id) => id.startsWith(`compat-${each}:data`))), [])
    assert.isNotEmpty(idsOf(`--gate upgrade-${PreviousRelease.version}`))
  })

  it("run every compatibility check", () => {
    // A check ends its process, and a module that checks share does not.
    const checks = Fs.globSync("*/*.mjs", { cwd: Path.join(root, "test/compat") })
      .filter((file) => Fs.readFileSync(Path.join(root, "test/compat", file), "utf8").endsWith("process.exit()\n"))
    const run = idsOf("--full").filter((id) => /^(?:compat|upgrade)-/.test(id))
      .map((id) => id.replace(/^\w+-(.*):([^/]*).*/, "$1/$2.mjs"))
    assert.sameMembers([...new Set(run)], checks)
  })

  it("are each run whole by the hosted workflow", () => {
    const { jobs } = Yaml.parse(Fs.readFileSync(Path.join(root, ".github/workflows/ci.yml"), "utf8"))
    const ranBy = (name: string): Array<string> =>
      (jobs[name].strategy?.matrix.shard ?? [""]).flatMap((shard: string) =>
        idsOf(jobs[name].steps.at(-1).with.arguments.replace("${{ matrix.shard }}", shard))
      )
    assert.deepStrictEqual(ranBy("gate").sort(), idsOf(""))
    assert.deepStrictEqual(ranBy("full").sort(), idsOf("--full"))
    assert.deepStrictEqual([...ranBy("extended"), ...ranBy("fleet")].sort(), idsOf("--extended"))
    assert.deepStrictEqual(ranBy("release"), idsOf("release"))
  })
})

describe("a selection", () => {
  it("finds suites, tasks and directories in any level", () => {
    assert.deepStrictEqual(idsOf("lifecycle sweeps:warm-set"), ["lifecycle", "sweeps:warm-set"])
    assert.deepStrictEqual(idsOf("--gate lifecycle"), ["lifecycle:short"])
    assert.deepStrictEqual(idsOf("./test/os/"), files.filter((file) => file.startsWith("test/os/")).sort())
    assert.deepStrictEqual(idsOf("test"), Projects.quick.flatMap(Projects.filesOf).sort())
  })

  it("needs only the programs of its own tasks", () => {
    assert.isEmpty(tasksOf("static long").flatMap(({ needs }) => needs))
    assert.notInclude(tasksOf("").flatMap(({ needs }) => needs), "chromium")
    assert.include(tasksOf("browser").flatMap(({ needs }) => needs), "chromium")
  })

  it("reruns the tasks that did not pass, in any level", () => {
    const unfinished = ["lifecycle:short", "mutants", "test/architecture.test.ts"]
    assert.deepStrictEqual(idsOf("--failed", { unfinished }), unfinished)
    assert.throws(() => idsOf("--failed", { unfinished: ["test/Renamed.test.ts"] }), "no longer exists")
  })

  it("runs the whole gate for --changed until a run has passed", () => {
    assert.deepStrictEqual(idsOf("--changed"), idsOf(""))
  })

  it.each(["io", "--shard 1/2", "--failed", "--extended", "--except io", "--since HEAD --programs"])(
    "is no base for --changed: %s",
    (args) => {
      assert.isFalse(Selection.select(args.split(" "), { unfinished: [] }).isBase)
    }
  )

  it.each(["typo", "--gate browser", "--shard 0/3", "--shard 4/3", "--shard 2", "--lanes 0", "--failed", "--typo"])(
    "rejects %s",
    (args) => assert.throws(() => idsOf(args), Selection.UsageError)
  )
})
