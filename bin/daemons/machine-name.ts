import { hostname } from 'node:os'
import type { KubeConfig } from '@kubernetes/client-node'
import { MACHINES_GROUP, machineOf } from '../../crds/access/identity.ts'
import { trim } from '../../lib/encoding/trim.ts'

/** The name that the machine joined with, or else the host name. */
export function machineNameFor(kubeconfig: KubeConfig): string {
  return machineOf({ user: kubeconfig.getCurrentUser()?.name ?? '', groups: [MACHINES_GROUP] }) ?? machineNameOfHost()
}

/** Converts any host name to a valid Machine name (an RFC 1123 subdomain). */
export function machineNameOfHost(name: string = hostname()): string {
  const labels = name
    .toLowerCase()
    .replaceAll(/[^a-z0-9.]+/g, '-')
    .split('.')
    .map((label) => trim(label, '-'))
  return labels.filter(Boolean).join('.') || 'localhost'
}
