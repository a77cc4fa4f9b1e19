/** Predicts how the executor will call a handler whose type is not declared, so that a deploy can print it. */
import * as Path from "node:path"
import { transformSync } from "rolldown/utils"
import * as HandlerSignature from "../contract/HandlerSignature.ts"
import * as Code from "./Code.ts"
import * as Entry from "./Entry.ts"
import * as FileTree from "./FileTree.ts"

/** A larger module is a build, which is slow to parse again. */
const maxLength = 200_000

/** Only a function literal can be judged before the module runs. */
const typeOf = (entry: string): string | undefined => {
  const source = FileTree.read(entry).toString()
  if (source.length > maxLength) return undefined
  const module = Code.parse(transformSync(entry, source).code, "module.js")
  const main = module.functionOf("default")
  if (main === undefined) {
    const named = module.names.includes("default") ? undefined : module.functionOf("handler")
    if (named === undefined || module.names.includes("dispose")) return undefined
    return HandlerSignature.isListener(named, () => source) ? undefined : "lambda (event, context)"
  }
  if (HandlerSignature.isLambda(main)) return "lambda (event, context)"
  // The executor also consults the bundled packages, so the answer must not depend on them.
  const [atMost, atLeast] = ["", "new Response"].map((text) => HandlerSignature.isListener(main, () => text))
  if (atMost !== atLeast) return undefined
  if (atMost !== true) {
    return module.names.length === 1 || !module.names.includes("handler")
      ? "fetch (request, env, context)"
      : undefined
  }
  return HandlerSignature.usesVercelHelpers(main) ? "vercel (req, res)" : "node (req, res)"
}

const entryPoint = /^(?:default|\*|handler|fetch|scheduled|[A-Z]+)$/

/** Whether a module only exports helpers, so that a deploy finds neither a handler nor a server in it. */
export const isHelper = (entry: string): boolean => {
  if (!Entry.sources.includes(Path.extname(entry))) return false
  const { functionOf, names, valueOf } = Code.read(entry)
  const mayHandle = (name: string): boolean => {
    const source = functionOf(name)
    if (entryPoint.test(name)) return true
    return source === undefined ? valueOf(name) === Code.computed : HandlerSignature.takesEvent(source)
  }
  // Any package can start a server, or wrap a handler.
  const mayServe = ({ packages, text }: Code.Source): boolean =>
    packages.length > 0 || /\b(?:listen|serve)\(/.test(text)
  return names.length > 0 && !names.some(mayHandle) && !Code.reachedFrom([entry]).some(mayServe)
}

export const describe = (entry: string): string => {
  const type = typeOf(entry)
  return `${type === undefined ? "detected when it starts" : `${type}, judging by its code`}; --type overrides this`
}
