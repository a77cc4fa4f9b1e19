/** Distinguishes a `node:http` listener, `(req, res)`, from a fetch handler, `(request, env)`. PURE.
 *
 * Parameter names are not enough, because a fetch handler may name its environment `res` or read `env.end`. This module
 * therefore also checks how the second argument is used. `env` holds only strings, so a function that calls methods on
 * that argument must be a listener. A function that neither calls its methods nor passes it to other code cannot
 * respond through it, and must be a fetch handler. */

const parameters = /^(?:async\b)?\s*(?:function\b)?[\s*\w$]*\(\s*(\{[^}]*\}|[^,(){}]*),\s*([\w$]+)/
const responseName = /^_*(?:res|resp|response)\d*(?:\$\d+)?$/i

const responseMember = /\.(?:end|writeHead|setHeader|statusCode)\b/
const responseWrite =
  /\s*\??\.(?:(?!hasOwnProperty)\w+(?:\?\.)?\(|statusCode\s*=[^=]|socket\b|end\.(?:bind|call|apply)\()/
const passedOn = /(?![\w$]|\s*\??\.)/
const incomingMessageMember = /\.(?:on|once|pipe|socket|rawHeaders|httpVersion|headers\.\w+\b(?!\())\b|\.headers\[/
const requestMember = /\.(?:headers\.(?:get|has)|json|text|formData|arrayBuffer|clone)\(/

const createsResponse = /\bnew Response\b|\bResponse\.(?:json|redirect)\(/
const endsStream = /\.(?:end|pipe)(?:\.bind|\.call|\.apply)?\(|\bpipeline\b|\btoWeb\b/

const usesIn = (body: string) => (name: string, use: RegExp): boolean =>
  /^[\w$]+$/.test(name) && new RegExp(`(?<![\\w$.])${name.replaceAll("$", "\\$")}(?:${use.source})`).test(body)

/** Returns whether the function with this source text is a listener. `moduleSource` is read only if the function
 * passes its second argument to other code. */
export const isListener = (source: string, moduleSource: () => string): boolean => {
  const [head, first, second] = parameters.exec(source) ?? []
  if (head === undefined || first === undefined || second === undefined) return false
  const body = source.slice(head.length)
  const uses = usesIn(body)

  if (!responseName.test(second) && !uses(second, responseMember)) return false
  if (uses(second, responseWrite) || uses(first, incomingMessageMember)) return true
  if (!uses(second, passedOn) && !/\barguments\b/.test(body)) return false
  if (uses(first, requestMember)) return false
  const module = moduleSource()
  return endsStream.test(module) || !createsResponse.test(module)
}

const eventParameter = /^(?:async\b)?\s*(?:[\w$\s]*\(\s*)?_?(?:event|evt)\b/
const lambdaResult = /(?:\breturn|=>)\s*\(?\{\s*statusCode\b|\b(?:callback|cb)\(null\b/

const fetchUse = /\b_?(?:event|evt)\.(?:method|url|signal|headers\.(?:get|has)|json|text|formData|arrayBuffer)\b/
const lambdaUse =
  /\b(?:_?(?:event|evt)\.path|httpMethod|requestContext|rawPath|rawQueryString|\w+Parameters)\b|\b(?:callback|cb)\(null\b/

export const takesEvent = (source: string): boolean => eventParameter.test(source)

/** Returns whether a default export is a Lambda handler. A fetch handler may also name its request `event`, so the
 * source must also show that the function returns a Lambda result, and does not treat its event as a `Request`. */
export const isLambda = (source: string): boolean =>
  takesEvent(source) && lambdaResult.test(source) && !createsResponse.test(source) &&
  (!fetchUse.test(source) || lambdaUse.test(source))

/** Returns whether a listener defines a helper if it is missing, as in `if (!res.json) res.json = own`. One that only
 * assigns it may be wrapping Vercel's. */
const definesFallback = (body: string, helper: string): boolean => {
  const member = `[\\w$]+\\.${helper}\\b`
  const isTested = new RegExp(
    `(?:!|typeof )${member}(?![.(])|${member}\\s*(?:\\|\\||\\?\\?|[=!]==?\\s*(?:undefined|null|void))`
  )
  return isTested.test(body) && new RegExp(`${member}\\s*(?:\\|\\||\\?\\?)?=(?!=)`).test(body)
}

/** Returns whether a listener relies on the helpers that Vercel adds to its response. */
export const usesVercelHelpers = (source: string): boolean => {
  const [head = "", , response = ""] = parameters.exec(source) ?? []
  const body = source.slice(head.length)
  const isCalled = (helper: string): boolean => usesIn(body)(response, new RegExp(`\\s*\\.${helper}\\(`))
  return ["status", "json", "send", "redirect"].some((helper) => isCalled(helper) && !definesFallback(body, helper))
}
