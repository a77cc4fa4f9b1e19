/** Reads a project's `wrangler` commands, which show what its configuration leaves out. */
import * as Path from "node:path"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Scripts from "../../contract/Scripts.ts"
import * as Config from "./Config.ts"
import type { Draft } from "./Draft.ts"

export interface Command {
  readonly file: string
  readonly isDeploy: boolean
  /** The directory of the site, relative to the project. */
  readonly site: string | undefined
  readonly flags: ReadonlyArray<readonly [name: string, value: string]>
}

/** Every other flag takes a value. */
const toggles =
  /^--(?:no-.*|commit-dirty|skip-caching|upload-source-maps|bundle|live-reload|local|persist|node-compat)$/
const lists = /^(?:--(?:kv|d1|r2|do|binding|service|compatibility-flags?)|-[kob])$/

export const parse = (words: ReadonlyArray<string>): Pick<Command, "flags" | "site"> => {
  const flags: Array<readonly [string, string]> = []
  let site: string | undefined
  let open: string | undefined
  for (const word of words) {
    if (word === "--") break
    if (word.startsWith("-")) {
      const [name = "", value] = word.split(/=(.*)/s)
      if (value !== undefined) flags.push([name, value])
      open = value === undefined && !toggles.test(name) ? name : undefined
    } else if (open !== undefined) {
      flags.push([open, word])
      if (!lists.test(open)) open = undefined
    } else if (word !== "true" && word !== "false") site ??= word
  }
  return { flags, site: site ?? flags.find(([name]) => name === "--directory")?.[1] }
}

export const scriptsOf = (draft: Draft): Config.Table =>
  Config.table(draft.hasFile("package.json") ? Config.read(draft.path("package.json"))["scripts"] : undefined)

/** Lists the commands on the lines that match `pattern`. */
const findCommands = (draft: Draft, pattern: RegExp): ReadonlyArray<Scripts.Command & { readonly file: string }> =>
  draft.glob("{package.json,Makefile,*.sh,.github/workflows/*.y*ml}").flatMap((file) => {
    const text = Config.readLoosely(draft.path(file))
    if (!pattern.test(text)) return []

    const lines = file === "package.json"
      ? Config.texts(Object.values(scriptsOf(draft)))
      : text.replace(/\\\r?\n/g, " ").split(/[\r\n]+/)
    const commands = lines.filter((line) => pattern.test(line)).flatMap((line) =>
      Scripts.expand(line.replace(/\b(?:npx|pnpm|yarn) /g, ""), draft.directory, {
        read: () => undefined,
        list: () => []
      }).commands
    )
    return commands.map((command) => ({ ...command, file }))
  })

const actions = ["deploy", "publish", "dev"]

export const readPages = (draft: Draft): ReadonlyArray<Command> =>
  findCommands(draft, /\bpages\s+(?:deploy|publish|dev)\b/).flatMap(({ cwd, file, words }) => {
    const [action = "", ...rest] = words.slice(words.indexOf("pages") + 1)
    if (!words.includes("pages") || !actions.includes(action)) return []

    const { flags, site } = parse(rest)
    // Another line of a script may have changed the directory, so only package.json can name the root.
    const path = site === undefined || /[$%`]/.test(site)
      ? undefined
      : FileTree.relativeTo(draft.directory, Path.resolve(cwd, site.replaceAll("\\", "/"))) || "."
    return { file, flags, isDeploy: action !== "dev", site: path === "." && file !== "package.json" ? undefined : path }
  })

/** The flags that may come before a command, or whose value may look like an entry file. */
const valued = /^(?:--(?:config|env|env-file|name|outfile)|-[ce])$/

/** Returns the items that pass the test, or else all of them. */
const prefer = <A>(items: ReadonlyArray<A>, test: (item: A) => boolean): ReadonlyArray<A> =>
  items.some(test) ? items.filter(test) : items

/** Finds the entry file that a script passes to Wrangler with the configuration in `config`. A development server
 * counts only if no script deploys, and another name or environment only if no script uses the Worker's own. */
export const findMain = (draft: Draft, config: string): string | undefined => {
  const calls = findCommands(draft, /\bwrangler\b/).flatMap(({ cwd, words }) => {
    const at = words.findIndex((word) => /(?:^|\/)wrangler(?:@.*)?$/.test(word))
    const rest = words.slice(at + 1)
    const { flags } = parse(rest)
    const valueOf = (...names: ReadonlyArray<string>) => flags.find(([name]) => names.includes(name))?.[1]
    if (at === -1 || Path.resolve(cwd, valueOf("--config", "-c") ?? config) !== draft.path(config)) return []

    const operands = rest.filter((word, index) => !word.startsWith("-") && !valued.test(rest[index - 1] ?? ""))
    const [action = "", ...inputs] = operands.slice(operands[0] === "versions" ? 1 : 0)
    if (!actions.includes(action) && action !== "upload") return []
    return {
      isDeploy: action !== "dev",
      isOwn: valueOf("--name") === undefined && valueOf("--env", "-e") === draft.stage,
      main: valueOf("--script") ?? inputs.find((word) => /^[\w.][^:=$]*\.[mc]?[jt]sx?$/.test(word))
    }
  })

  const deploys = prefer(calls, ({ isDeploy }) => isDeploy)
  return prefer(deploys, ({ isOwn }) => isOwn).find(({ main }) => main !== undefined)?.main
}
