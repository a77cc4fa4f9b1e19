/** The rule by which at most one side of a partition goes on. PURE. */

export interface Count {
  readonly present: number
  readonly missing: number
  /** Whether the one voter that decides a tie is present. */
  readonly winsTie: boolean
}

export const holds = ({ missing, present, winsTie }: Count): boolean =>
  present > missing || (present === missing && winsTie)
