import { expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"

const urlOf = (path: string) => JSON.stringify(new URL(`../../../src/cli/${path}`, import.meta.url))

const program = `
  import * as Effect from "effect/Effect"
  import * as Question from ${urlOf("input/Question.ts")}
  import { Session } from ${urlOf("Session.ts")}
  const session = { input: () => process.stdin, printError: () => Effect.void }
  console.log(await Effect.runPromise(Effect.provideService(Question.confirm("Go?", "2 seconds"), Session, session)))`

/** Runs a command whose stdin is a terminal, into which the first argument has been typed. */
const inTerminal = `
import os, pty, subprocess, sys
master, slave = pty.openpty()
os.write(master, sys.argv[1].encode())
subprocess.run(sys.argv[2:], stdin=slave, check=True, timeout=60)`

it.each([["", false], ["n\n", false], ["echo next\n", false], ["y\n", true]])(
  "takes %j, typed ahead, as %s",
  (typed, isYes) => {
    const command = ["-c", inTerminal, typed, process.execPath, "--input-type=module", "-e", program]
    const printed = execFileSync("python3", command, { cwd: import.meta.dirname, encoding: "utf8", stdio: "pipe" })
    expect(JSON.parse(printed)).toBe(isYes)
  }
)

/** Runs a shell with job control in a terminal of its own. */
const inShell = `import pty, sys; pty.spawn(["bash", "-mc", *sys.argv[1:]])`

it.runIf(process.platform === "linux").each([["", false], ["& wait", true]])(
  "knows whether %j is in the background",
  (suffix, expected) => {
    const code = `import * as Effect from "effect/Effect"
    console.log("background:" + Effect.runSync((await import(${urlOf("input/Question.ts")})).isInBackground))`
    const command = ["-c", inShell, `"$0" --input-type=module -e "$1" ${suffix}; true`, process.execPath, code]
    expect(execFileSync("python3", command, { cwd: import.meta.dirname, encoding: "utf8", timeout: 60_000 }))
      .toContain(`background:${expected}`)
  }
)
