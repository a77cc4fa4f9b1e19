/** Stops a deploy that would lose what another platform's settings protect. A project that has such settings is
 * translated in memory, as by `shoal init`, and compared with the deploy. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as Bundler from "../../bundler/Bundler.ts"
import { displayPath } from "../../bundler/Diagnostic.ts"
import * as FileTree from "../../bundler/FileTree.ts"
import * as Frameworks from "../../bundler/Frameworks.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as Platforms from "../../bundler/Platforms.ts"
import * as Routing from "../../bundler/Routing.ts"
import * as SettingsHint from "../../bundler/site/SettingsHint.ts"
import * as Publication from "../../contract/Publication.ts"
import { quote } from "../../contract/Scripts.ts"
import * as SystemError from "../../os/SystemError.ts"
import { CommandError } from "../Failure.ts"
import type * as Losses from "../init/Losses.ts"

export interface Source extends Pick<Losses.Deploy, "variables"> {
  readonly path: string
  readonly options: Bundler.Options
}

const maxReasons = 10

/** A build's settings are in its project, even if only the build is deployed. */
const projectOf = ({ options, path }: Source, { runtime }: Losses.Deploy["bundled"]): string => {
  const own = Fs.realpathSync(options.directory ?? path)
  if (!FileTree.isDirectory(own)) return Packages.projectOf(Path.dirname(own))
  const site = runtime === "static" && options.directory === undefined ? Frameworks.siteIn(own) : undefined
  return site === undefined ? own : Frameworks.ownerOf(site)
}

/** Returns the shortest list of rules for `private` that withholds `hidden`, unless that would leave nothing. */
const rulesFor = (home: string, hidden: ReadonlyArray<string>, { plan }: Losses.Deploy["bundled"]) => {
  if (plan?.public === undefined) return []

  const output = Fs.realpathSync(plan.public.directory)
  const paths = new Set(hidden.map((file) => FileTree.relativeTo(output, file)))
  const needed = new Set(plan.public.files.filter((path) => !paths.has(path)).flatMap(Publication.ancestorsOf))
  const roots = [...paths].flatMap((path) => Publication.ancestorsOf(path).find((each) => !needed.has(each)) ?? [])
  return [...new Set(needed.size === 0 ? [] : roots)]
    .map((path) => Publication.ruleFor(FileTree.relativeTo(home, Path.join(output, path))))
}

const describe = (
  { bundled, project }: Losses.Deploy,
  { destination, home }: SettingsHint.SettingsHint,
  { id, marker }: Platforms.Found,
  { hidden, isTranslatable, reasons }: Losses.Losses
): string => {
  const rules = bundled.runtime === "static" ? rulesFor(home, hidden, bundled) : []
  const byHand =
    `Shoal cannot apply them, so check access in a handler, or list the protected files under "private", ` +
    "and then deploy without them."
  const remedies = [
    isTranslatable ? `To carry them over, run \`shoal init --force ${quote(displayPath(project))}\`.` : byHand,
    ...rules.length === 0 ? [] : [`To withhold the files, add "private": ${JSON.stringify(rules)} to ${destination}.`],
    ...id === "google" ? [] : [`To deploy without these settings, add "!${marker}" to "files" in ${destination}.`]
  ]
  return [
    `this deploy would lose settings in ${displayPath(Path.join(project, marker))}:`,
    ...reasons.slice(0, maxReasons).map((reason) => `  ${reason}`),
    remedies.join(" ")
  ].join("\n")
}

const find = (source: Source, bundled: Losses.Deploy["bundled"]): Promise<ReadonlyArray<string>> => {
  const { options, path, variables } = source
  const project = projectOf(source, bundled)
  const excluded = options.excluded?.map((each) =>
    Path.resolve(project, Path.relative(options.directory ?? project, each))
  )
  const platforms = Platforms.find(project, { isApp: bundled.runtime !== "static", entry: bundled.entry })
    .filter(({ marker }) => excluded?.includes(Path.join(project, marker)) !== true)
  if (platforms.length === 0) return Promise.resolve([])

  const isFile = options.directory === undefined && FileTree.isFile(path)
  const deploy = { project, bundled, variables, isFile, options: { ...options, excluded: excluded ?? [] } }
  const hint = bundled.runtime === "static"
    ? SettingsHint.make({ directory: Fs.realpathSync(options.directory ?? path), owner: project })
    : { home: project, destination: `${displayPath(Path.join(project, "function.json"))}, and deploy that directory` }
  return import("../init/Losses.ts")
    .then((Losses) =>
      Promise.all(platforms.map((platform) =>
        Losses.find(deploy, platform)
          .then((losses) => losses.reasons.length === 0 ? [] : [describe(deploy, hint, platform, losses)])
      ))
    )
    .then((problems) => problems.flat())
}

/** A project that declares its handlers has made its own translation. */
export const check = Effect.fnUntraced(function*(source: Source, bundled: Losses.Deploy["bundled"]) {
  const { options, path } = source
  if (Routing.isDeclared(options.routing) || options.workerd !== undefined || !Fs.existsSync(path)) return

  const fail = (message: string): CommandError => new CommandError({ message, reason: "not-bundled" })
  const problems = yield* Effect.tryPromise({
    try: () => find(source, bundled),
    catch: (cause) => fail(SystemError.messageOf(cause))
  })
  if (problems.length > 0) return yield* fail(problems.join("\n"))
})
