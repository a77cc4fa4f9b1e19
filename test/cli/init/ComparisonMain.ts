/** Runs one comparison, and prints each part of a response that differs: `node ComparisonMain.ts NAME PACKAGES`.
 * It must run in a network namespace of its own, which keeps the platforms' runtimes off the network. */
import { execFileSync, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { comparisons, requests } from "./Comparisons.ts"

const [name = "", packages = ""] = process.argv.slice(2)
const { files = {}, isStandalone, path, runtime = "" } = comparisons[name] ?? {}
execFileSync("ip", ["link", "set", "lo", "up"])

// The project resolves its packages from the parent directory.
const root = Fs.mkdtempSync(Path.join(isStandalone ? Os.tmpdir() : packages, "run-"))
const cwd = Path.join(root, "echo")
const texts = Object.entries(files).map((
  [file, each]
) => [file, typeof each === "string" ? each : JSON.stringify(each)])
Project.write(cwd, { "package.json": "{}", ...Object.fromEntries(texts) })
const { bin } = Installed.get()
const env = { PATH: process.env["PATH"], HOME: root, DO_NOT_TRACK: "1" }
execFileSync(process.execPath, [bin, "init"], { cwd, env })
const children = [
  [bin, "dev", "--nodes=1", "--port=8080", "."],
  [Path.join(packages, "reference.mjs"), runtime, "3000"]
]
  .map((args) => spawn(process.execPath, args, { cwd, env, detached: true, stdio: ["ignore", 2, 2] }))

const observe = async (
  base: string,
  { url = "", ...init }: typeof requests[string]
): Promise<Record<string, unknown>> => {
  await waitUntil(base, () => fetch(base + path).then(({ ok }) => ok || undefined, () => undefined))
  const response = await fetch(base + path + url, { ...init, redirect: "manual" }).catch(() => undefined)
  if (response === undefined) return { status: "no response" }
  const [{ headers, status }, bytes] = [response, Buffer.from(await response.arrayBuffer())]
  const parts: Record<string, unknown> = { status }
  // Each platform has its own error pages.
  if (status >= 400) return parts
  Object.assign(parts, { cookies: headers.getSetCookie(), location: headers.get("location") })
  parts["type"] = headers.get("content-type")?.toLowerCase().replaceAll(" ", "").replace("json;charset=utf-8", "json")
  if (!bytes.toString().startsWith("{")) return { ...parts, content: bytes.toString("hex") }
  for (const [key, value] of Object.entries(JSON.parse(bytes.toString()))) parts[`echo.${key}`] = value
  return parts
}

try {
  const bases = ["http://127.0.0.1:8080/function/echo", "http://127.0.0.1:3000"]
  const found: Record<string, string> = {}
  for (const [request, init] of Object.entries(requests)) {
    const [ours = {}, theirs = {}] = await Promise.all(bases.map((base) => observe(base, init)))
    for (const part of ours["status"] === theirs["status"] ? Object.keys({ ...ours, ...theirs }) : ["status"]) {
      const [left, right] = [JSON.stringify(ours[part]), JSON.stringify(theirs[part])]
      if (left !== right) found[`${request} ${part}`] = `Shoal: ${left}, reference: ${right}`
    }
  }
  console.log(JSON.stringify(found))
} finally {
  for (const { pid = NaN } of children) process.kill(-pid, "SIGTERM")
  await Promise.all(children.map((child) => new Promise((resolve) => child.on("exit", resolve))))
  Fs.rmSync(root, { recursive: true, force: true })
}
