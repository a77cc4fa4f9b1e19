/** Names projects, their copies, and the functions, groups and namespaces of a copy. PURE. */

/** A project's production, or one of its copies. `preview` also names an environment. */
export interface Owner {
  readonly name: string
  readonly preview?: string
}

/** Two hyphens separate the parts of a name, so no two previews have the same suffix. */
export const pattern = /^(?=.{1,40}$)[a-z0-9]+(?:-[a-z0-9]+)*$/
export const rule = "up to 40 lowercase letters, digits and single hyphens, with no hyphen at either end"
export const maxFunctions = 2000

export const keyOf = ({ name, preview }: Owner): string => preview === undefined ? name : `${preview}--${name}`

export const isSame = (a: Owner | undefined, b: Owner): boolean => a?.name === b.name && a.preview === b.preview

export const describe = ({ name, preview }: Owner): string =>
  preview === undefined ? `the project ${name}` : `the copy ${preview} of ${name}`

/** Returns the name of a preview's copy of a function, group or shared namespace, such as `cart--pr-7--shop`. */
export const qualify = (owner: Owner, name: string): string =>
  owner.preview === undefined ? name : `${name}--${keyOf(owner)}`

/** Returns the preview that a function, volume, group or namespace is named after. */
export const previewOf = (qualified: string): Owner | undefined => {
  const [, preview, name] = /^[^/]+--([^/]+)--([^/]+)(?:\/|$)/.exec(qualified) ?? []
  return preview === undefined || name === undefined ? undefined : { name, preview }
}

/** Turns `*.preview.example.com` into a preview's own domain. */
export const domainOf = ({ preview = "*" }: Owner, domain: string): string => domain.replace(/^\*/, preview)
