/** Lists what deployed functions need from a node. Each carries the router and the key-value client of the release that
 * built it, and its source is not stored. Entries may be added, but never changed or removed. PURE.
 *
 * Besides these names, a node must keep accepting:
 *
 * - the frames of `sdk/kv/Wire.ts`, and every field of `KvLink`. A bundle of 0.11.0 throws on a reverse listing whose
 *   page lacks `isExtended`;
 * - the handlers that `HandlerSignature` recognizes;
 * - both forms of `AssetIndex`, and the files that `Bundles` reads. */

/** The keys of `RouterLink`'s symbols. */
export const symbols: Readonly<Record<string, string>> = {
  onStart: "shoal.onStart",
  bindings: "shoal.bindings",
  variables: "shoal.variables",
  kvClient: "shoal.kvClient",
  instance: "shoal.instance"
}

/** Constants, by the module that declares them. */
export const constants: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "contract/protocol/RouterLink.ts": { loadedPath: "/.shoal/loaded-routes", loadedHeader: "x-loaded-routes" },
  "contract/protocol/JobHeaders.ts": {
    attempt: "x-shoal-attempt",
    failure: "x-shoal-failure",
    exception: "x-shoal-exception",
    requeue: "x-shoal-requeue"
  },
  "contract/protocol/ScheduledCall.ts": { cronHeader: "x-shoal-schedule", timeHeader: "x-shoal-scheduled-time" },
  "contract/protocol/KvNames.ts": {
    urlVariable: "SHOAL_KV_URL",
    tokenVariable: "SHOAL_KV_TOKEN",
    clientVariable: "SHOAL_KV_CLIENT",
    bindingsVariable: "SHOAL_KV_BINDINGS"
  },
  "contract/protocol/WorkerdLink.ts": {
    dataPath: "workerd",
    planFile: "plan.json",
    script: "workerd.sh",
    siteDirectory: "site",
    variablePrefix: "WORKER_",
    syncVariable: "SHOAL_SYNC_SOCKET",
    clientHeader: "x-shoal-client",
    originHeader: "x-shoal-origin",
    healthHeader: "x-shoal-health",
    healthPath: "/cdn-cgi/ready",
    gracePath: "/cdn-cgi/grace",
    cronPrefix: "/.schedule/cron/"
  },
  "contract/Launch.ts": { fileName: ".shoal-launch.json" },
  "sdk/kv/Wire.ts": { protocol: "shoal-kv/1" }
}
