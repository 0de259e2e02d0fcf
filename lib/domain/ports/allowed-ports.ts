/** The reserved ports and external IPs that an administrator has allowed a namespace to use. Pure. */
import { isIP } from 'node:net'
import { ALLOWED_PORTS } from '../../../crds/keys/network.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { formatClaim } from './claims.ts'

const PORT = /^([1-9]\d{0,4})(?:\/(TCP|UDP))?$/i
const MAX_PORT = 65_535

type Annotated = Pick<ApiObject, 'metadata'>

/** Ports are returned as `80/TCP`. */
export function readAllowedPorts(namespace: Annotated | undefined): string[] {
  return listItems(namespace).flatMap((item) => parseItem(item) ?? [])
}

export function findInvalidItem(namespace: Annotated): string | undefined {
  return listItems(namespace).find((item) => parseItem(item) === undefined)
}

/** `items` replace the namespace's list. */
export function formatAllowCommand(namespace: string, items: readonly string[]): string {
  return `kubectl annotate --overwrite namespace ${namespace} ${ALLOWED_PORTS}=${[...new Set(items)].join(',')}`
}

function listItems(namespace: Annotated | undefined): string[] {
  return namespace?.metadata.annotations?.[ALLOWED_PORTS]?.split(/[\s,]/).filter(Boolean) ?? []
}

function parseItem(item: string): string | undefined {
  if (isIP(item)) return item
  const [, digits, protocol = 'TCP'] = PORT.exec(item) ?? []
  const port = Number(digits)
  return port <= MAX_PORT ? formatClaim({ port, protocol }) : undefined
}
