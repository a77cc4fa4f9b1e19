/** Finds the release step among a handler's exports.
 *
 * A function may export something else under that name, which a deploy must not call. So a step is a function literal
 * whose only parameter is `env`, or a pattern of variables and bindings such as `{ DB }`. */
import * as Code from "./Code.ts"
import { displayPath, fileError } from "./Diagnostic.ts"
import * as FileTree from "./FileTree.ts"

export interface Found {
  /** The module that exports the step. */
  readonly module: string | undefined
  readonly notices: ReadonlyArray<string>
}

const name = "release"

const isStep = ({ functionOf, parametersOf }: Code.Module): boolean => {
  const [first, second] = parametersOf(name) ?? []
  if (first === undefined || second !== undefined) return false
  return /^_?env$/.test(first) || /^[^(]*\(\s*\{\s*[A-Z]/.test(functionOf(name) ?? "")
}

const classify = (file: string): "step" | "doubtful" | "none" => {
  if (!/\brelease\b|\bexport\s*\*/.test(FileTree.read(file).toString())) return "none"

  const module = Code.read(file)
  const importsStep = (): boolean =>
    Code.reachedFrom([file]).some((each) => each.text.includes(name) && isStep(Code.parse(each.text, each.file)))
  if (!module.names.includes(name)) return module.names.includes("*") && importsStep() ? "doubtful" : "none"
  if (module.functionOf(name) !== undefined) return isStep(module) ? "step" : "doubtful"

  // A name that has no value here comes from another module.
  if (module.valueOf(name) !== Code.computed) return "none"
  return /\bexport\s*\{[^}]*(?<!as\s+)\brelease\s*[,}]/.test(module.text) && importsStep() ? "step" : "doubtful"
}

/** `modules` are those of a function's handlers. Throws `BundleError` if several have a step. */
export const find = (modules: ReadonlyArray<string>): Found => {
  const { doubtful = [], step: [module, other] = [] } = Object.groupBy(modules, classify)
  if (module !== undefined && other !== undefined) {
    throw fileError(other, `exports a release step, and so does ${displayPath(module)}: keep only one`)
  }

  const notices = doubtful.map((file) =>
    `a deploy does not run the release export of ${displayPath(file)}. ` +
    "To make it a release step, write it as `export const release = async (env) => {…}`"
  )
  return { module, notices }
}
