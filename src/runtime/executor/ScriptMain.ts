/** The entry point behind the stand-ins for `npm` and similar tools. It prints a shell program for the stand-in to run,
 * and then exits, so that it does not stay in memory alongside the app. */
import process from "node:process"
import * as Scripts from "../../contract/Scripts.ts"
import * as ScriptRunner from "./process/ScriptRunner.ts"

const [root = "", nodePath = "", ...words] = process.argv.slice(2)
const depth = Number(process.env["SHOAL_SCRIPT_DEPTH"] ?? 0)

/** Runs the real tool if the node has it. */
const passThrough = (): string => {
  const message = `shoal: "${words.join(" ")}" needs ${words[0]}, which is not installed on this node`
  return `tool=$(PATH=${Scripts.quote(nodePath)}; command -v ${Scripts.quote(words[0] ?? "")}) && exec "$tool" "$@"; ` +
    `echo ${Scripts.quote(message)} >&2; exit 127`
}

process.stdout.write(ScriptRunner.programFor(words, { root, cwd: process.cwd(), depth }) ?? passThrough())
