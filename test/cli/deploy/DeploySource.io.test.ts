/** Feeds the sources of real directories to the node's rule. */
import { afterAll, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as DeploySource from "../../../src/cli/deploy/DeploySource.ts"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as Sources from "../../../src/platform/deploy/Sources.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const handler = "export default () => new Response()"
const write = (files: Projects.Files = {}): string => projects.write({ "fn/index.js": handler, ...files })

const git = (cwd: string, ...args: ReadonlyArray<string>): string => {
  execFileSync("git", ["-c", "user.name=A", "-c", "user.email=a@shop.test", ...args], { cwd, stdio: "ignore" })
  return cwd
}
const commit = (root: string, ...flags: ReadonlyArray<string>): string =>
  git(git(root, "add", "."), "commit", "--allow-empty", "--no-gpg-sign", "-m", `${root} ${flags}`, ...flags)
const repository = (): string => commit(commit(git(write(), "init")))
const clone = (origin: string, ...flags: ReadonlyArray<string>): string => {
  const target = `${write()}-clone`
  git(origin, "clone", ...flags, `file://${origin}`, target)
  return target
}

const sourceOf = async (root: string) => {
  const bundle = await projects.bundle(`${root}/fn`)
  return Effect.runPromise(Effect.flatMap(DeploySource.makeFinder, (find) => find(bundle)))
}

/** Returns a test for whether a deploy from another directory may replace the one from `root`. */
const deploy = async (root: string) => {
  const source = Sources.merge(undefined, await sourceOf(root), false) ?? {}
  const live = { name: Manifest.FunctionName.make("fn"), options: { origins: { source } } }
  return async (next: string) => Sources.findOther(live, await sourceOf(next)) === undefined
}

it("tells unrelated directories apart, whichever marks they lack", async () => {
  const shallow = git(clone(repository(), "--depth=1"), "remote", "set-url", "origin", "https://git.test/billing")
  const both = write({ "package.json": { name: "p" }, "shop/fn/index.js": handler, "blog/fn/index.js": handler })
  const roots = [
    shallow,
    repository(),
    git(write(), "init"),
    write(),
    write(),
    write({ "package.json": { name: "p" } }),
    `${both}/shop`,
    `${both}/blog`
  ]
  for (const root of roots) {
    const accepts = await deploy(root)
    expect(await Promise.all(roots.map(accepts)), root).toEqual(roots.map((each) => each === root))
  }
})

it("recognizes clones, and a moved checkout", async () => {
  const origin = repository()
  const accepts = await deploy(origin)
  expect([await accepts(clone(origin)), await accepts(clone(origin, "--depth=1"))]).toEqual([true, true])

  Fs.renameSync(origin, `${origin}-moved`)
  expect(await accepts(`${origin}-moved`)).toBe(true)
})

it("recognizes a directory as it becomes a repository", async () => {
  const root = write()
  const steps = [
    () => git(root, "init"),
    () => commit(root),
    () => commit(root, "--amend"),
    () => git(root, "remote", "add", "origin", "https://git.test/shop")
  ]
  for (const step of steps) {
    const accepts = await deploy(root)
    expect(await accepts(step())).toBe(true)
  }
})
