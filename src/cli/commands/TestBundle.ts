/** Prepares functions as a deploy does, and sends them to the parent process, which runs `TestFunctions`. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Path from "node:path"
import process from "node:process"
import * as AssetPack from "../../bundler/AssetPack.ts"
import * as Packages from "../../bundler/Packages.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import type { BuildReport, Built, Files, Outcome } from "../../platform/declaration/BuildReport.ts"
import * as Project from "../../platform/declaration/Project.ts"
import * as DeployBundle from "../deploy/DeployBundle.ts"
import * as DeployPath from "../deploy/DeployPath.ts"
import { CommandError, usage } from "../Failure.ts"
import * as Domains from "../options/Domains.ts"
import * as ProjectBuild from "../project/ProjectBuild.ts"
import * as ProjectOption from "../project/ProjectOption.ts"
import { type Bundled, type BundlerModule, Session } from "../Session.ts"

const bundleName = "bundle.mjs"
const concurrency = 4

const filesOf = ({ assets, code }: Bundled): Files =>
  assets === undefined
    ? { entry: bundleName, files: [{ path: bundleName, bytes: code, executable: false }] }
    : AssetPack.store(assets).recipe

/** A function without code keeps its settings, because the test may replace its handler. */
const build = Effect.fnUntraced(function*(bundler: BundlerModule, path: string, member?: Project.Member) {
  let problem: Outcome | undefined
  const withoutCode = (outcome: Outcome): Effect.Effect<Bundled> => {
    problem = outcome
    return Effect.succeed({ code: new Uint8Array(1) })
  }
  const tolerant: BundlerModule = {
    nameOf: bundler.nameOf,
    bundle: (source, options) => {
      // Preparing workerd would install it, and run the project's build command.
      const setting = (["workerd", "command"] as const).find((name) => options?.[name] !== undefined)
      if (setting !== undefined) return withoutCode({ _tag: "Unsupported", setting })
      return Effect.catch(bundler.bundle(source, options), ({ message }) => withoutCode({ _tag: "Failed", message }))
    }
  }
  const bundle = yield* Effect.provideService(DeployBundle.make(path, {}, member), Session, {
    ...yield* Session,
    loadBundler: Effect.succeed(tolerant)
  })

  yield* DeployPath.requireName(path, bundle.name, `set "name" in function.json`)
  const sent = { ...DeployBundle.declare(bundle, {}), domains: Domains.canonicalize(bundle.domains) }
  const declared = yield* Effect.mapError(
    Schema.decodeEffect(ProjectSchemas.Declared)(sent),
    ({ message }) => new CommandError({ message: `${bundle.name} has invalid settings: ${message}` })
  )

  const { entry, files } = filesOf(bundle)
  const built: Built = { declared, outcome: problem ?? { _tag: "Bundled", entry, files } }
  return { built, inputs: [...bundle.inputs, ...files.flatMap((file) => "source" in file ? file.source : [])] }
})

export const run = Effect.fnUntraced(function*(path: string) {
  if (process.send === undefined) return yield* usage("only TestFunctions can run this command")

  const project = Project.isAt(path) ? yield* ProjectOption.load(path) : undefined
  const home = Project.settingsDirectoryOf(path) ?? Path.dirname(path)
  const bundler = yield* ProjectBuild.loadCachedBundler(Project.locate(home) ?? Packages.projectOf(home), false)
  const results = project === undefined
    ? [yield* build(bundler, path)]
    : yield* Effect.forEach(project.functions, (member) => build(bundler, member.path, member), { concurrency })

  const inputs = [...new Set(results.flatMap((each) => each.inputs))].filter((file) => !Packages.isInstalled(file))
  const result: BuildReport = { functions: results.map(({ built }) => built), inputs }
  yield* Effect.callback<void>((resume) => void process.send?.(result, () => resume(Effect.void)))
})
