/** Request templates for ConfigMaps, which every Kubernetes API serves. */
import { hostOf } from '../flotilla/units.ts'
import type { Target } from './connection.ts'
import { NUMBER, requestText } from './template.ts'

export const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps'

/** Names whose lexical order matches their numeric order. */
export const configMapName = (number: number | string) => `bench-${String(number).padStart(NUMBER.length, '0')}`

/** A create request of `bytes` bytes. */
export function createConfigMap(target: Target, bytes: number): string {
  const sized = (text: string) =>
    JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: configMapName(NUMBER) }, data: { text } })
  const body = sized('x'.repeat(Math.max(0, bytes - sized('').length)))
  return requestText({ method: 'POST', path: CONFIG_MAPS, host: hostOf(target), token: target.token, body })
}

/** Reads one that `createConfigMap` has written. */
export function getConfigMap(target: Target): string {
  return requestText({
    method: 'GET',
    path: `${CONFIG_MAPS}/${configMapName(NUMBER)}`,
    host: hostOf(target),
    token: target.token,
  })
}
