import { spawnSync } from "node:child_process"
import { expect, it } from "vitest"
import * as SshText from "../../../src/cli/machine/SshText.ts"
import { quote } from "../../../src/contract/Scripts.ts"

const remote = (input: string) => spawnSync("sh", ["-c", SshText.scriptCommand(true)], { input, encoding: "utf8" })

it("passes any text through a real shell unchanged, and leaves the rest of stdin to the script", () => {
  const text = `'"; echo no \\' $(echo no) \`echo no\` \n * %s é ''`
  const { stdout } = remote(`${SshText.frame(`printf %s ${quote(text)}; cat`)}rest`)
  expect(stdout).toBe(`${SshText.marker}${text}rest`)
})

it("does not run a script that was cut short", () => {
  expect(remote(SshText.frame("echo one; echo two").slice(0, -9))).toMatchObject({ status: 1, stdout: "" })
})

it("accepts the destinations that ssh does", () => {
  for (const text of ["web_1", "a.b@10.0.0.1", "root@2001:db8::1", "ssh://root@[2001:db8::1]:2222", "ssh://a:22"]) {
    expect(SshText.isDestination(text), text).toBe(true)
  }
})
