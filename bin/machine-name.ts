/** What a host is called as a machine. */
import { hostname } from 'node:os'
import type { KubeConfig } from '@kubernetes/client-node'
import { MACHINES_GROUP, machineOf } from '../api-server/auth/identity.ts'
import { trim } from '../lib/trim.ts'

/** A machine that joined is called as it joined, others as their host. */
export function machineNameFor(kubeconfig: KubeConfig): string {
  return machineOf({ user: kubeconfig.getCurrentUser()?.name ?? '', groups: [MACHINES_GROUP] }) ?? machineNameOfHost()
}

/** This host's name as the name of a Machine (an RFC 1123 subdomain), whatever its administrator typed. */
export function machineNameOfHost(name: string = hostname()): string {
  const labels = name
    .toLowerCase()
    .replaceAll(/[^a-z0-9.]+/g, '-')
    .split('.')
    .map((label) => trim(label, '-'))
  return labels.filter(Boolean).join('.') || 'localhost'
}
