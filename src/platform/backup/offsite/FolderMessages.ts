/** The messages between `FolderProcess` and `FolderMain`. A `file` is the number that `open` returned. */

export interface Mount {
  /** Where the directory's file system is mounted. */
  readonly mountPoint: string
  /** The part of that file system that is mounted there, which is `/` except for a bind mount. */
  readonly mountRoot?: string
}

interface Operation<Input, Output = void> {
  readonly input: Input
  readonly output: Output
}

export interface Operations {
  readonly mount: Operation<undefined, Mount>
  readonly list: Operation<undefined, ReadonlyArray<string>>
  readonly remove: Operation<string>
  readonly open: Operation<{ readonly name: string; readonly flags: "r" | "wx" }, number>
  /** Returns a file's next piece, which is empty at its end. */
  readonly read: Operation<number, Uint8Array>
  readonly append: Operation<{ readonly file: number; readonly bytes: Uint8Array }>
  readonly sync: Operation<number>
  readonly close: Operation<number>
}

export interface Request<K extends keyof Operations> {
  readonly id: number
  readonly operation: K
  readonly input: Operations[K]["input"]
}

export type Reply =
  | { readonly id: number; readonly output: unknown }
  | { readonly id: number; readonly failure: string; readonly isFull: boolean }
