/** Runs the README's example as two processes, and stops the master. */
import { assert, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Path from "node:path"
import process from "node:process"
import { freePort } from "../system/hosting/Calls.ts"
import { waitUntil } from "../tools/Waiting.ts"
import * as Example from "./Example.ts"

it("the ticket desk keeps counting when its master stops", async ({ onTestFinished }) => {
  const file = Path.join(Example.directory(), "layers/desk.ts")
  const start = (name: string, address: string, seed: string) => {
    const env = { SHOAL_NAME: name, SHOAL_BIND: address, SHOAL_JOIN: seed }
    const child = spawn(process.execPath, [file], { env, stdio: ["ignore", "pipe", "pipe"] })
    onTestFinished(() => void child.kill("SIGKILL"))
    let output = ""
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", (text) => output += text)
    const tickets = () => Array.from(output.matchAll(/^ticket (\d+) for Ada$/gm), ([, number]) => Number(number))
    return { child, tickets, output: () => output }
  }
  const [a, b] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const [one, other] = [start("a", a, b), start("b", b, a)]
  await waitUntil("the master issues tickets", () => one.tickets().length + other.tickets().length > 0)
  const [first, second] = one.tickets().length > 0 ? [one, other] : [other, one]
  await waitUntil("the second member is a replica", () => /replica/.test(second.output()))
  assert.isEmpty(second.tickets())
  first.child.kill("SIGINT")
  await once(first.child, "close")
  await waitUntil("its successor issues tickets", () => second.tickets().length > 1)
  const all = [...first.tickets(), ...second.tickets()]
  assert.deepStrictEqual(all, all.map((_, index) => index + 1), first.output() + second.output())
})
