/** Recognizes server code by its text. */
import { isBuiltin } from "node:module"
import * as Syntax from "../Syntax.ts"

const anyOf = (...patterns: ReadonlyArray<RegExp>): RegExp =>
  new RegExp(patterns.map(({ source }) => source).join("|"), "m")

export const isScript = (path: string): boolean => /\.[mc]?[jt]sx?$/i.test(path)

const serverCode = anyOf(
  /(?:require\(|from)\s*["'](?:express|fastify|koa|hono|polka|@hapi\/hapi|@nestjs\/core)["']/,
  /(?:require\(|from)\s*["'](?:node:)?(?:https?2?|net)["'][^]*\b(?:listen|serve|create\w*Server)\(/,
  /^(?:export default|module\.exports =)[^]{0,2000}\b(?:new Response\(|Response\.json\(|res\.end\()/,
  /^[ \t]*(?:from|import) (?:flask|django|fastapi|starlette|bottle|aiohttp|tornado|sanic|quart|litestar|http\.server)\b/,
  /"net\/http"|\bgin-gonic\b|^[ \t]*require ["']sinatra|^<\?php/
)

/** Whether source code in any language resembles an HTTP server or handler. Some browser scripts do too. */
export const resemblesServer = (text: string): boolean => serverCode.test(text)

export const startsServer = (text: string): boolean => resemblesServer(text) && /\b(?:listen|serve)\(/.test(text)

/** Whether a script is a module, as opposed to a classic script that may quote one. */
export const hasExports = (text: string, path: string): boolean => {
  if (!/\bexports?\b/.test(text)) return false
  const program = Syntax.parse(text, path)
  return program === undefined || Syntax.isModule(program) ||
    Syntax.freeVariables(program, ["module", "exports"]).length > 0
}

const vocabulary = anyOf(
  /\(\s*_?req(?:uest)?\b[^(),]{0,80},\s*(?:res|response|reply)\b/,
  /new Response\(|\b(?:Next)?Response\.(?:json|redirect)\(|\bstatusCode:|\bprocess\.env\b|\.status\(\d/
)

/** Whether a module has the vocabulary of a handler. This is evidence only where handlers are expected. */
export const mentionsRequests = (text: string, path: string): boolean => vocabulary.test(text) && hasExports(text, path)

const handler = anyOf(
  /\b(?:export default|module\.exports\s*=)[\w\s(]{0,80}\(\s*_?req(?:uest)?\b[^(),]{0,80},\s*_?(?:res|response|context|ctx)\b/,
  /\bexport default\s*\{\s*(?:async\s+)?(?:fetch[\s:]*(?:async\s*)?\(\s*_?req|scheduled\()/,
  /\bexport\s+(?:async\s+)?(?:function|const)\s+onRequest(?:Get|Post|Put|Patch|Delete|Head|Options)?\b/,
  /^(?:module\.)?exports\.handler\s*=|^(?:Deno|Bun)\.serve\(/,
  /\bexport\s+(?:async\s+)?(?:function|const)\s+handler\b[^]{0,4000}\bstatusCode\b/
)

const serverPackage = anyOf(
  /^(?:express|fastify|koa|hono|polka|@hapi|@nestjs|next\/server|firebase-(?:admin|functions))(?:\/|$)/,
  /^(?:@vercel\/(?:node|edge|functions)|@netlify\/(?:edge-)?functions|@google-cloud|@sendgrid|@prisma)(?:\/|$)/,
  /^(?:dotenv|pg|mysql2?|mongodb|mongoose|(?:io)?redis|(?:better-)?sqlite3|nodemailer|stripe|ws)(?:\/|$)/
)
const isServerModule = (name: string): boolean => isBuiltin(name) || serverPackage.test(name)

/** Lists what a script appears to import, without parsing it. */
const specifiersIn = (text: string): ReadonlyArray<string> =>
  Array.from(text.matchAll(/\b(?:from|import|require)[\s(]*["'`]([^"'`\n]{1,500})["'`]/g), ([, name = ""]) => name)

/** A function that answers through the response object of Node.js or Express. */
const responder =
  /\(\s*_?req(?:uest)?\b[^(),]{0,80},\s*(res|response)\b[^]{0,4000}?\b\1\.(?:json|send|status|end|writeHead)\([^)]/

const libraryLength = 256 * 1024
const conditional = /^(?:IfStatement|TryStatement|SwitchCase|ConditionalExpression|LogicalExpression)$/

/** Whether a script exports a handler, or needs a module that only servers have. Quoted examples do not count, nor do
 * bundles that define `require` and libraries that test their environment first. */
export const isServerScript = (text: string, path: string): boolean => {
  const isPortable = /\btypeof[\s(]+(?:window|self|document|define|module|exports|process|importScripts)\b/.test(text)
  // Parsing a large library takes seconds, so an import alone does not warrant it.
  const isLibrary = isPortable && text.length > libraryLength
  const isCandidate = isLibrary ? startsServer(text) : specifiersIn(text).some(isServerModule) || responder.test(text)
  if (!isCandidate && !handler.test(text)) return false
  const program = Syntax.parse(text, path)
  if (program === undefined) return true
  const needsRequire = Syntax.freeVariables(program, ["require"]).length > 0
  let needsServer = false
  Syntax.walk(program, (node, around) => {
    needsServer ||= !isPortable && node.type.includes("Function") && Syntax.nodesOf(node["params"]).length > 1 &&
      responder.test(text.slice(node.start, node.end))
    if (!isServerModule(Syntax.text(Syntax.specifierOf(node)) ?? "")) return
    const isOptional = isPortable && around.some(({ type }) => conditional.test(type) || type.includes("Function"))
    needsServer ||= node.type.endsWith("Declaration") || (needsRequire && !isOptional)
  })
  return needsServer ||
    Syntax.nodesOf(program["body"]).some(({ end, start }) => text.slice(start, end).search(handler) === 0)
}
