/** A test case that a container verifies from the inside. */
import { join } from 'node:path'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { TEMP_ROOT } from '../../../support/temp-dir.ts'

export type Container = Pod['spec']['containers'][number]

export interface Case {
  /** For its shell; without one the container says how it is started. */
  readonly script?: string
  readonly container?: Partial<Container>
  /** Its pod's own settings. Cases without them share a pod. */
  readonly pod?: Partial<Pod['spec']>
  /** On both streams. */
  readonly says: string | RegExp
}

/** A container beside that of the case, which goes on. */
export const COMPANION = 'other'

/** Busybox with an entry point, `echo entry`, arguments, a folder, a user and a variable of its own. */
export const ENTRY_IMAGE = 'entry:1'

/** On the machine: a `folder`, a `link` to it, and a `socket`. */
export const HOST_DIR = join(TEMP_ROOT, 'flotilla-host')
