/** A test case that a container verifies from the inside. */
import { join } from 'node:path'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { TEMP_ROOT } from '../../../support/temp-dir.ts'

export type Container = Pod['spec']['containers'][number]

export interface Case {
  /** A shell script. Without one, the container specifies its own command. */
  readonly script?: string
  readonly container?: Partial<Container>
  /** Its pod's own settings. Cases without them share a pod. */
  readonly pod?: Partial<Pod['spec']>
  /** Covers both stdout and stderr. */
  readonly output: string | RegExp
}

/** A long-running container in the same pod as the case's container. */
export const COMPANION = 'other'

/** Busybox with its own entry point (`echo entry`), arguments, working directory, user and variable. */
export const ENTRY_IMAGE = 'entry:1'

/** On the machine: a `folder`, a `link` to it, and a `socket`. */
export const HOST_DIR = join(TEMP_ROOT, 'flotilla-host')
