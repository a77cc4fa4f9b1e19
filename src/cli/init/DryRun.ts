/** Asks the deploy what a directory runs and publishes, with and without the settings that `shoal init` writes.
 *
 * Nothing here contacts a cluster or runs a project's scripts. That rules out compiling a Worker for workerd. */
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as Procfile from "../../bundler/Procfile.ts"
import { quote } from "../../contract/Scripts.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as DeployBundle from "../deploy/DeployBundle.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as EntryFallback from "../deploy/EntryFallback.ts"
import * as FunctionSettings from "../deploy/FunctionSettings.ts"
import * as Table from "../output/Table.ts"
import { type Bundled, Session } from "../Session.ts"

export type Plan =
  | { readonly status: "unavailable"; readonly reason: string }
  | {
    readonly status: "ready"
    readonly summary: string
    /** How the settings change the runtime and the public files. */
    readonly changes: ReadonlyArray<string>
    readonly warnings: ReadonlyArray<string>
  }

const maxListed = 20

/** Returns what a deploy without `function.json` would send, or undefined if the project needs settings to deploy. */
export const withoutSettings = Effect.fnUntraced(function*(directory: string) {
  const bundler = yield* (yield* Session).loadBundler
  const { commands } = Procfile.parse(TextFile.readSync(Path.join(directory, "Procfile")) ?? "")
  return yield* Effect.orElseSucceed(bundler.bundle(directory, { procfile: commands }), () => undefined)
})

const publicFilesOf = ({ plan }: Bundled): ReadonlySet<string> => {
  const { directory = "", files = [] } = plan?.public ?? {}
  return new Set(files.map((file) => Path.join(directory, file)))
}

const compare = ({ after, before }: Readonly<Record<"before" | "after", Bundled>>): ReadonlyArray<string> => {
  const changes: Array<string> = []
  if (before.runtime !== after.runtime) {
    changes.push(`the runtime changes from ${before.runtime} to ${after.runtime}, because ${after.reason}`)
  }
  if (typeof before.command === "string" && before.command !== after.command) {
    changes.push(`the translated settings take the place of \`${before.command}\``)
  }

  const added = [...publicFilesOf(after).difference(publicFilesOf(before))]
  if (added.length > 0) {
    changes.push(`more files are public, because they are in the translated site: ${abridge(added, maxListed)}`)
  }
  return changes
}

/** Never fails, because a project is often initialized before it is installed or built. */
export const plan: (directory: string, before: Bundled | undefined) => Effect.Effect<Plan, never, Session> = Effect
  .fnUntraced(
    function*(directory: string, before: Bundled | undefined) {
      const { fields } = yield* FunctionSettings.read(directory)
      if (fields.workerd !== undefined) {
        const reason = "compiling for workerd downloads Wrangler, and may run the project's build"
        return { status: "unavailable", reason } satisfies Plan
      }

      const after = yield* EntryFallback.choose<DeployBundle.Bundle>(undefined, yield* DeployBundle.make(directory))
      // The translation has already listed its routes and its own warnings.
      const isNew = (notice: string): boolean => fields.warnings?.some((text) => notice.startsWith(text)) !== true
      return {
        status: "ready",
        summary: DeployReport.runtime(after.name, { ...after, plan: { ...after.plan, routes: [] } }).trimEnd(),
        changes: before === undefined ? [] : compare({ before, after }),
        warnings: after.notices?.filter(isNew) ?? []
      } satisfies Plan
    },
    Effect.catch(({ message }) => Effect.succeed<Plan>({ status: "unavailable", reason: message }))
  )

export const format = (directory: string, plan: Plan): string => {
  const command = `\`shoal deploy ${quote(directory)} --dry-run\``
  const lines = plan.status === "unavailable" ? [`No plan yet (see ${command}):`, ...plan.reason.split("\n")] : [
    `Plan (${command} lists every file):`,
    ...plan.summary.split("\n"),
    ...plan.changes.map((text) => `with function.json, ${text}`),
    ...plan.warnings.map((text) => `warning: ${text}`)
  ]
  return lines.map(Table.clean).join("\n  ")
}
