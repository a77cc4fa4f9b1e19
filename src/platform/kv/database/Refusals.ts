/** The reasons for which a copy refuses a command. */

/** The request is for another term, and changed nothing. */
export class Stale extends Error {}

/** The primary read other rows than this copy has, so the batch could spread damage. Nothing changed. */
export class Mismatch extends Error {}

/** The `Gate` does not admit the request. */
export class Closed extends Stale {}
