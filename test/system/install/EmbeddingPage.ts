/** Tests a documentation page by saving its programs, running its commands in one shell and checking their output.
 *
 * Each program starts with its file name. A `text` block holds the expected output of the preceding `sh`
 * block. `...` matches any text within a line, or any number of lines when it stands alone. Lines may appear in any
 * order. */
import * as Assert from "node:assert/strict"
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"

interface Command {
  readonly text: string
  /** Expected line patterns, or undefined if the page shows no output. */
  readonly output: string | undefined
}

export interface Page {
  readonly programs: ReadonlyMap<string, string>
  readonly commands: ReadonlyArray<Command>
}

export const read = (file: string): Page => {
  const programs = new Map<string, string>()
  const commands: Array<Command> = []
  for (const [, kind = "", text = ""] of Fs.readFileSync(file, "utf8").matchAll(/^```(\w+)\n(.*?)^```$/gms)) {
    if (kind === "ts" || kind === "js") {
      programs.set(/^\/\/ ([\w.]+\.[jt]s):/.exec(text)?.[1] ?? Assert.fail(`no file name: ${text}`), text)
    } else if (kind === "sh") commands.push({ text, output: undefined })
    else if (kind === "text") {
      commands.push({
        text: commands.pop()?.text ?? Assert.fail("an output block has no preceding command"),
        output: text
      })
    } else Assert.fail(`a block ${kind}`)
  }
  return { programs, commands }
}

const lines = (text: string): Array<string> => text.split("\n").map((line) => line.trim()).filter((line) => line !== "")

const pattern = (line: string): RegExp =>
  new RegExp(`^${line.split("...").map((part) => part.replace(/[.*+?^${}()|[\]\\]/g, "\\$&")).join(".*")}$`)

/** Fails when `printed` is not what the page shows. */
export const compare = (shown: string, printed: string): void => {
  const left = lines(printed)
  const expected = lines(shown)
  for (const line of expected.filter((line) => line !== "...")) {
    const at = left.findIndex((one) => pattern(line).test(one))
    if (at < 0) Assert.fail(`the page shows "${line}", but the output was:\n${printed}`)
    left.splice(at, 1)
  }
  if (!expected.includes("...")) {
    Assert.deepEqual(left, [], `the output has lines that the page does not show:\n${printed}`)
  }
}

const marker = "==== output of command"

/** Uses a private network namespace, where permitted, to avoid port conflicts. */
const alone = ["unshare", "--user", "--map-root-user", "--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"]

const spawned = (command: ReadonlyArray<string>, folder: string, env: NodeJS.ProcessEnv = process.env) =>
  new Promise<{ readonly code: number | null; readonly output: string }>((resolve) => {
    const [program = "", ...args] = command
    const child = spawn(program, args, { cwd: folder, env, stdio: ["ignore", "pipe", "pipe"], detached: true })
    let output = ""
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (output += text))
    }
    const limit = setTimeout(() => process.kill(-(child.pid ?? process.pid), "SIGKILL"), hangs) // Includes its children.
    const end = (code: number | null) => {
      clearTimeout(limit)
      resolve({ code, output })
    }
    child.once("error", () => end(-1))
    child.once("close", end)
  })

/** A timeout generous enough for a heavily loaded machine. */
const hangs = 600_000

/** Overrides `sleep` for busy machines: it waits for every program to open its socket, then sleeps longer than
 * requested. */
export const patience = `sleep() {
  if [ -r /proc/net/udp ]; then
    until [ $(grep -c : /proc/net/udp) -ge $(jobs -rp | wc -l) ]; do command sleep 0.2; done
  fi
  command sleep $(($1 * 4))
}`

interface Options {
  readonly folder: string
  /** Directories to prepend to `PATH`. */
  readonly path: ReadonlyArray<string>
  /** Runs the page's initial install command, which needs network access. */
  readonly install: (command: string) => Promise<void>
}

/** Runs the page in a project directory. */
export const follow = async ({ commands: all, programs }: Page, { folder, install, path }: Options): Promise<void> => {
  const [installing, commands] = [all.slice(0, 1), all.slice(1)]
  for (const { text } of installing) await install(text)
  for (const [name, text] of programs) Fs.writeFileSync(Path.join(folder, name), text)
  const home = Path.join(folder, "home")
  Fs.mkdirSync(home)
  const script = [
    patience,
    ...commands.map(({ text }) => `echo "${marker}"\n${text}`)
  ].join("\n")
  const env = {
    ...process.env,
    HOME: home,
    FORCE_COLOR: undefined,
    NO_COLOR: "1",
    PATH: [...path, process.env["PATH"]].join(Path.delimiter)
  }
  const isAlone = (await spawned([...alone, "true"], folder)).code === 0
  const { code, output } = await spawned([...(isAlone ? alone : []), "bash", "-c", script], folder, env)
  const [, ...printed] = output.split(`${marker}\n`)
  Assert.equal(printed.length, commands.length, output)
  commands.forEach(({ output }, i) => output === undefined || compare(output, printed[i] ?? ""))
  Assert.equal(code, 0, output)
}
