/** Gives the functions in the previous release's manual and examples to that release and to this one. Each is installed in
 * the project, and runs the node. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { expect, it } from "vitest"
import { write } from "../../bundler/Project.ts"
import { blocksOf } from "../../docs/CodeBlocks.ts"
import * as Installed from "../../tools/Installed.ts"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import { LocalCluster } from "../e2e/LocalCluster.ts"
import { Project } from "../install/Project.ts"
import * as Plans from "./differential/Plans.ts"

const site = {
  "index.html": `<script src="a.js"></script>`,
  "a.js": "",
  "api/login.js": "export default () => {}",
  ".env": "A=1"
}

/** Leaves out the examples that need another server, and the workflows, which `test/compat` runs. */
const writeFunctions = (shoal: string, to: string): void => {
  Fs.cpSync(Path.join(shoal, "examples/functions"), to, { recursive: true })
  write(Path.join(to, "site"), site)
  for (const page of Fs.globSync(`${shoal}/docs/**/*.md`)) {
    const blocks = blocksOf(page).filter(({ code }) =>
      /^export default/m.test(code) && !/from "(?:pg|\.|@)|env\.DB|layerWorkflows/.test(code)
    )
    for (const [index, { code, language }] of blocks.entries()) {
      const settings = JSON.stringify({
        kv: ["STATS", "SESSIONS", "DONATIONS"],
        volumes: code.includes("--volume") ? ["data"] : []
      })
      write(Path.join(to, `${Path.basename(page, ".md").toLowerCase()}-${index}`), {
        [`index.${language}`]: code,
        "function.json": settings
      })
    }
  }
}

const record = async (project: Project) => {
  const paths = Fs.globSync("fns/*", { cwd: project.folder }).sort()
  const plans = Plans.parse(await project.run("sh", ["-c", "shoal deploy fns/* --dry-run --json >plans && cat plans"]))
  expect(plans).toHaveLength(paths.length)

  const entry = Path.join(project.folder, "node_modules/shoal", Installed.binInPackage)
  const cluster = await LocalCluster.start(1, { entry, env: { SHOAL_DEV: "1" } })
  try {
    const node = cluster.node("n1")
    await project.run("shoal", ["deploy", ...paths, "--server", node.http])
    const responses: Array<string> = []
    for (const path of plans.flatMap(({ name }) => [`${name}/`, `${name}/7?name=Ada`])) {
      const { body, headers, status } = await node.call(`/function/${path}`, { headers: { "x-call-id": "same" } })
      // A platform error's message is meant for people, and a schedule may or may not have run yet.
      const text = body.replace(/,"message":.*/, "").replaceAll(new URL(node.http).port, "PORT")
        .replace(/\d{4}-[\d-]+T[\d:.]+Z/g, "TIME").replace(`"lastRun":null`, `"lastRun":"TIME"`)
      responses.push(`${path} ${status} ${headers["content-type"]} ${text}`)
    }
    return { plans, responses }
  } finally {
    await cluster.stop()
  }
}

it("deploys and runs the previous manual's functions as that release does", async () => {
  using folder = Fs.mkdtempDisposableSync(Path.join(Os.tmpdir(), "shoal-previous-"))
  const run = async (name: string, tarball: string) => {
    const project = new Project(Path.join(folder.path, name))
    await project.install(tarball, Path.join(Installed.root, "test/system/install/newest"))
    writeFunctions(Path.join(folder.path, "before/node_modules/shoal"), Path.join(project.folder, "fns"))
    return record(project)
  }
  const before = await run("before", PreviousRelease.tarball())
  const after = await run("after", Installed.get().tarball)

  expect(before.plans.length).toBeGreaterThan(15)
  expect.soft(Plans.compare(before.plans, after.plans)).toEqual([])
  expect(after.responses).toEqual(before.responses)
})
