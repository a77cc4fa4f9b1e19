/** Runs one table of calls, which includes unstorage's driver, on Miniflare's KV and on a real node. */
import { expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { build } from "rolldown"
import * as Corpus from "../packages/Corpus.ts"
import * as Site from "./Site.ts"

/** Shoal's results for the differences that `docs/reference/kv.md` lists. */
const differences = {
  "short lifetime": ["undefined", "v"],
  "short cacheTtl": ["undefined", "v"],
  expiration: [
    { value: "v", metadata: null, cacheStatus: null, expiration: 2_100_000_000 },
    { keys: [{ name: "expiration:", expiration: 2_100_000_000 }], list_complete: true, cacheStatus: null }
  ],
  "undefined key": "rejected",
  "negative limit": "rejected"
}

it("matches Workers KV, apart from the listed differences", async ({ onTestFinished }) => {
  const source = Path.join(import.meta.dirname, "workers-kv")
  const cwd = Path.dirname(Corpus.install(source))
  Fs.cpSync(source, cwd, { recursive: true })
  const { output: [{ code }] } = await build({ cwd, input: "calls.js", write: false })
  const theirs = JSON.parse(execFileSync(process.execPath, ["miniflare.js"], { cwd, input: code, encoding: "utf8" }))

  const site = await Site.start(2)
  onTestFinished(() => site.cluster.stop())
  await site.deploy("calls", { "index.js": code }, "--kv=KV", "--memory=256", "--timeout=5m")
  const ours = await site.cluster.node("n2").json<Record<string, unknown>>("/function/calls")
  expect(ours).toEqual({ ...theirs, ...differences })
  for (const [name, result] of Object.entries(differences)) expect(theirs[name], name).not.toEqual(result)
  expect(ours["unstorage"]).toEqual([{ n: 1 }, [1, 2], false, ["a:b", "c", "raw"], []])
})
