/** Policies that an earlier release stored but ignored are marked inactive by the upgrade that starts to enforce them. */

import { INACTIVE } from '../keys/server.ts'
import type { Metadata } from './kind.ts'

export function isInactive({ annotations }: Pick<Metadata, 'annotations'>): boolean {
  return annotations?.[INACTIVE] === 'true'
}

/** The command that activates an object; `object` is written as kubectl takes it, such as `namespace/shop`. */
export function activationCommand(object: string, namespace?: string): string {
  return `kubectl annotate ${namespace === undefined ? '' : `-n ${namespace} `}${object} ${INACTIVE}-`
}
