/** Prepares the `command` of an app, and explains why it could not run. PURE. */

export type Command = string | ReadonlyArray<string>

/** Returns the program and its arguments. */
export const argumentsOf = (
  command: Command,
  variables: Readonly<Record<"PORT" | "HOST", string>>
): ReadonlyArray<string> =>
  typeof command === "string"
    ? ["/bin/sh", "-c", command]
    : command.map((word) =>
      word.replace(/\$(?:PORT\b|\{PORT\})/g, variables.PORT).replace(/\$(?:HOST\b|\{HOST\})/g, variables.HOST)
    )

const install = "Install it in Shoal's PATH on every node, include it in the app's dependencies, or fix the command"
const hidden = "With isolation, the sandbox hides programs outside /usr unless the node has a --grant for them"
const rebuild = "Make the file executable (chmod +x), and build it for the node's operating system and CPU. " +
  "The data directory must not be mounted noexec"

export const slowStartRemedy =
  "If the app needs more time, raise --startup-timeout. If it serves no HTTP, deploy it with --no-web."

export const explainTimeout = (listenMs: number): string =>
  `the command did not listen on $PORT within ${Math.round(listenMs / 1000)} s. ` +
  `Make the server listen on 127.0.0.1 and the port in the PORT environment variable. ${slowStartRemedy}`

export const explainSpawnError = (program: string, code: string | undefined): string =>
  code === "ENOENT"
    ? `${program} or its interpreter was not found on this node. ${install}`
    : `${program} could not be started (${code})${code === "EACCES" || code === "ENOEXEC" ? `. ${rebuild}` : ""}`

/** Explains an exit during startup. Shells use the codes 126 and 127 for programs that they cannot run. */
export const explainEarlyExit = (code: number | null): string =>
  code === 127
    ? `a program in the command was not found on this node. ${install}. ${hidden}`
    : code === 126
    ? `a program in the command could not be started. ${rebuild}`
    : code === 0
    ? "the command must stay in the foreground and listen on $PORT"
    : "the command failed before it listened on $PORT"
