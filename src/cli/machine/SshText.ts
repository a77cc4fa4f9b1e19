/** Validates SSH destinations, frames scripts for a remote shell, and explains the failures of `ssh`. PURE.
 *
 * The remote command is constant. Scripts travel on stdin, so neither user text nor secrets reach the login shell, a
 * process list or the log of `sudo`. */
import * as Base64 from "effect/encoding/Base64"
import { CommandError } from "../Failure.ts"

/** `[USER@]HOST`, or the same as an `ssh://` URL with an optional port. A host may be an alias from `~/.ssh/config`. */
export const isDestination = (text: string): boolean =>
  text.length <= 300 &&
  /^(?:(?:\w[\w.-]*@)?(?:\w[\w.-]*|[\da-f]*:[\da-f]*:[\da-f:.]+)|ssh:\/\/(?:\w[\w.-]*@)?(?:\w[\w.-]*|\[[\da-f:.]+\])(?::\d{1,5})?)$/i
    .test(text)

/** Precedes the output of every command, because a login script may print text of its own. */
export const marker = "shoal-output:"

/** Prints the user's ID, then waits for stdin to close. */
export const holdCommand = `sh -c 'echo ${marker}$(id -u); cat'`

/** Runs the script on the first line of stdin, unless that line is cut short. The script can read the rest. */
export const scriptCommand = (isRoot: boolean): string =>
  `${isRoot ? "" : "sudo -n "}sh -c 'read -r s && eval "$(echo "$s" | base64 -d)"'`

export const frame = (script: string): string =>
  `${Base64.encode(`set -eu; umask 022; cd /; PATH=$PATH:/usr/sbin:/sbin; printf ${marker}\n${script}`)}\n`

export const prohibited = "administratively prohibited"

const causes: ReadonlyArray<readonly [pattern: RegExp, reason: string, remedy: string]> = [
  [
    /IDENTIFICATION HAS CHANGED/,
    "host-key",
    "The host key has changed. If you reinstalled the machine, remove the old key with `ssh-keygen -R HOST`. " +
    "Otherwise, someone may be intercepting the connection."
  ],
  [/Host key verification failed/, "host-key", "Connect once with `ssh DESTINATION` to check and accept its host key."],
  [/Permission denied \(/, "ssh-denied", "Authorize your SSH key, so that `ssh DESTINATION` works."],
  [
    new RegExp(prohibited),
    "ssh-denied",
    "Set `AllowTcpForwarding local` in the machine's sshd_config, and check `DisableForwarding`, `PermitOpen` and the options of your authorized key."
  ],
  [/^sudo[:-]|sudo: (?:command )?not found|sudoers/m, "not-root", "Connect as root, or allow sudo without a password."]
]

/** Explains a failed `ssh` process. It exits with 255 for its own errors, and otherwise with the command's status. */
export const explain = (destination: string, code: number | null, stderr: string): CommandError => {
  // `sudo` prints this harmless warning on many new machines.
  const text = stderr.replace(/^sudo: unable to resolve host.*$/gm, "")
  const lines = text.split(/\r?\n/).map((line) => line.trim().replace(/^shoal: /, "")).filter((line) => line !== "")
  const [, reason, remedy] = causes.find(([pattern]) => pattern.test(text)) ?? []
  const isRemote = code !== 255 && code !== null
  const detail = lines.slice(isRemote ? -15 : -1).join("\n") || (isRemote ? `exit code ${code}` : "connection lost")
  const message = `${isRemote ? "a command failed on" : "cannot reach"} ${destination}: ${detail}`
  if (reason !== undefined && remedy !== undefined) {
    return new CommandError({ reason, message, remedy: remedy.replace("DESTINATION", destination) })
  }
  return isRemote ? new CommandError({ reason: "machine-failed", message }) : new CommandError({
    reason: "unreachable",
    retryable: true,
    message,
    remedy: `Check that \`ssh ${destination}\` works, and run this command again.`
  })
}
