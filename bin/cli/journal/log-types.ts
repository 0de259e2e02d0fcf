/** The types shared by the readers of journals and container logs. */
import type { JournalEntry } from '../../../lib/domain/agent-api/journal-entry.ts'

export interface JournalLine extends JournalEntry {
  readonly machine: string
  /** The Unit object's name; absent for a pod and in a machine's own journal. */
  readonly unit?: string
  readonly namespace?: string
  readonly pod?: string
  readonly container?: string
  readonly ingress?: string
}

export type Log = AsyncIterable<readonly JournalLine[]>
export type Print = (lines: readonly JournalLine[]) => Promise<void>

export interface Source {
  /** Without `unit`, `container` and `ingress`, the source is a machine's whole journal. */
  readonly unit?: string
  readonly ingress?: { readonly namespace: string; readonly name: string }
  /** Replaced as the pod's status changes. */
  container?: Container
  /** Set when the pod is gone. Its log is not reopened, because the name may belong to a new pod. */
  isDeleted?: boolean
  readonly machine: string
  /** The unit has left this machine. */
  readonly isFormer?: boolean
  /** The cursor of the last line returned. */
  cursor: string | undefined
  /** Older lines are not shown, µs since the epoch. */
  readonly notBeforeUs: number
}

export interface ReadOptions {
  readonly follow: boolean
  /** Limits the output to the newest lines. To follow, read these first and then follow from the cursor. */
  readonly lines?: number | undefined
  readonly signal: AbortSignal
  /** Reports disconnects and reconnects to the user. */
  readonly onNotice: (text: string) => void
}

/** A container that has a log. */
export interface Container {
  readonly namespace: string
  readonly pod: string
  readonly name: string
  /** Identifies the newest instance. */
  readonly id: string
  readonly isRunning: boolean
  /** Whether an earlier instance is kept, too. */
  readonly hasPrevious: boolean
}
