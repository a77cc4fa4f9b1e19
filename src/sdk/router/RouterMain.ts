/** The code that a deploy adds to a project with routes. It runs inside the function, so nodes need no support for it,
 * and a version keeps its behavior when Shoal is upgraded. The bundler drops what a project does not use. */
export { addBindings, cloudflare, prepareCloudflare, workerEnv } from "./CloudflareAdapter.ts"
export { lambda, lambdaRest, openFaas, openFaasClassic } from "./EventAdapters.ts"
export { fetch, netlify, prepareNetlify } from "./FetchAdapters.ts"
export { google, googleBuiltIn } from "./GoogleAdapters.ts"
export { install as prepareEdge } from "./LenientFetch.ts"
export { node, vercel } from "./NodeAdapters.ts"
export { restore, restoreExports } from "./RemovedApis.ts"
export { make } from "./Router.ts"
export { make as makeTable } from "./RouteTable.ts"
export { intercept } from "./Servers.ts"
