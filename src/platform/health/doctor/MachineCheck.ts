/** Reports machines that should be running but are not, and settings that differ between nodes. PURE. */
import { formatList } from "../../api/NameList.ts"
import * as Check from "./Check.ts"
import type { Facts, Report } from "./Facts.ts"

export const check = "machines"

const hostOf = (address: string): string => address.replace(/:\d+$/, "")
const isNumeric = (address: string): boolean => /^(?!0\.)[\d.]+$/.test(hostOf(address))

/** Describes a machine that is out of service. */
export const down = (name: string, state: string, destination = "USER@HOST"): Check.Problem => ({
  check,
  subject: name,
  message: `${name} should be running, but ${state}`,
  remedy: `Fix the cause, and start it with \`shoal machine add ${destination}\`. ` +
    `If it is gone for good, run \`shoal machine remove ${name} --force\`.`
})

/** Says why a machine is not in service, or returns undefined if it is. */
export const explainAbsence = (
  name: string,
  members: ReadonlyArray<Pick<Facts["members"][number], "id" | "status">>
): string | undefined => {
  const { status = "left" } = members.find(({ id }) => id === name) ?? {}
  return status === "dead" ? "does not respond" : status === "left" ? "its node has stopped" : undefined
}

/** Returns nothing if no node was set up with `shoal machine add`. */
export const running = (names: ReadonlyArray<string>, members: Facts["members"]): Check.Results => {
  const problems = names.flatMap((name) => {
    const state = explainAbsence(name, members)
    return state === undefined ? [] : [down(name, state)]
  })
  const summary = `${formatList(names)} ${names.length === 1 ? "is" : "are"} running`
  return names.length === 0 ? [] : Check.orPass(problems, check, summary)
}

/** Reports each running member that is not at the address at which its machine was added. */
export const addresses = (
  machines: ReadonlyArray<{ readonly name: string; readonly address: string }>,
  members: ReadonlyArray<{ readonly id: string; readonly address: string }>
): Check.Results =>
  machines.flatMap(({ address, name }) =>
    // A replacement process may have another port, and a host name is known only by the address that it resolved to.
    members.filter((each) => each.id === name && isNumeric(address) && hostOf(each.address) !== hostOf(address)).map((
      member
    ) => ({
      check,
      subject: name,
      message: `${name} is running at ${member.address}, but its machine was added at ${address}`,
      remedy: "If that is a copy of the machine, switch it off, because its volumes are out of date. If the machine " +
        "has moved, run `shoal machine add USER@HOST` again."
    }))
  )

/** If one of these differs, the outcome of a request, job or upgrade depends on the node that handles it. Only their
 * values are shown, because other settings may be private. */
export const essential = new Set(["grant", "admin-domain", "acme-email", "acme-directory", "queue", "releases"])

/** A difference is a failure only between `machines`. Nodes that were set up by hand may differ on purpose. */
export const settings = (
  nodes: ReadonlyArray<Pick<Report, "id" | "settings">>,
  machines: ReadonlyArray<string>
): Check.Results => {
  const flags = new Set(nodes.flatMap(({ settings = {} }) => Object.keys(settings)))
  const problems = [...flags].flatMap((flag) => {
    const groups = [
      ...Map.groupBy(nodes.filter(({ settings }) => settings?.[flag] !== undefined), ({ settings }) => settings?.[flag])
    ]
    const isManaged = groups.filter(([, group]) => group.some(({ id }) => machines.includes(id))).length > 1
    const isEssential = essential.has(flag)
    if (groups.length < 2 || !(isManaged || isEssential)) return []
    const values = groups.slice(0, 4).map(([value = "", group], at) => {
      const shown = value === ""
        ? "not set"
        : isEssential
        ? value.slice(0, 200)
        : `${at === 0 ? "one" : "another"} value`
      return `${shown} on ${formatList(group.map(({ id }) => id))}`
    })
    return [{
      check: "settings",
      subject: `--${flag}`,
      isWarning: !(isManaged && isEssential),
      message: `--${flag} differs: ${values.join("; ")}`,
      remedy: isManaged
        ? `Run \`shoal machine set --${flag} VALUE\` or \`shoal machine unset ${flag}\`.`
        : `Restart the nodes with the same --${flag}.`
    }]
  })
  const compared = nodes.filter(({ id, settings }) => settings !== undefined && machines.includes(id)).length
  return problems.length > 0 || compared < 2
    ? problems
    : [Check.pass("settings", `the same on ${compared} machines`)]
}

/** Warns if a cluster of machines has no alerts or no backups. */
export const precautions = (
  { hasBackups, hasWebhook }: { readonly hasBackups: boolean; readonly hasWebhook: boolean }
): Check.Results => [
  ...hasBackups ? [] : [
    Check.warning(
      "backups",
      "schedule",
      "the cluster takes no backups by itself",
      "Schedule them with `shoal offsite enable`."
    )
  ],
  hasWebhook
    ? Check.pass("alerts", "failures are sent to a webhook")
    : Check.warning("alerts", "webhook", "failures are not sent anywhere", "Run `shoal alerts webhook`.")
]

/** Lists the Node.js versions of the machines, which the system's updates do not cover. */
export const runtimes = (
  nodes: ReadonlyArray<Pick<Report, "id" | "nodeVersion">>,
  machines: ReadonlyArray<string>
): Check.Results => {
  const known = nodes.filter(({ id, nodeVersion }) => nodeVersion !== undefined && machines.includes(id))
  const groups = Array.from(
    Map.groupBy(known, ({ nodeVersion }) => nodeVersion),
    ([version, group]) => `${version} on ${formatList(group.map(({ id }) => id).sort())}`
  )
  return groups.length === 0 ? [] : [Check.pass("Node.js", groups.join("; "))]
}
