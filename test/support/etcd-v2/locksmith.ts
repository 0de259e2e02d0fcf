/** Sends the same etcd v2 requests as locksmithctl 0.6 (lock/etcd.go, lock/lock.go). */
import type { EtcdV2Client } from './json-client.ts'

interface Semaphore {
  semaphore: number
  max: number
  holders: string[] | null
}

export interface Locksmith {
  /** `Available Max holders`, or etcd's error. */
  status(): Promise<string>
  lock(id: string): Promise<string>
  unlock(id: string): Promise<string>
  setMax(max: number): Promise<string>
}

const LOCK = '/coreos.com/updateengine/rebootlock'

export function locksmith(keys: EtcdV2Client, group?: string): Locksmith {
  const key = group === undefined ? `${LOCK}/semaphore` : `${LOCK}/groups/${encodeURIComponent(group)}/semaphore`
  const change = async (apply: (semaphore: Semaphore) => string | undefined): Promise<string> => {
    await keys.put(key, { value: '{"semaphore":1,"max":1,"holders":null}' }, 'prevExist=false')
    const { node, errorCode } = await keys.get(key)
    if (node === undefined) return `${errorCode}`
    const semaphore = JSON.parse(node.value ?? '') as Semaphore
    const refused = apply(semaphore)
    if (refused !== undefined) return refused
    const written = await keys.put(key, { value: JSON.stringify(semaphore) }, `prevIndex=${node.modifiedIndex}`)
    return written.errorCode === undefined ? 'ok' : `${written.errorCode} ${written.cause}`
  }
  return {
    status: () => change(({ semaphore, max, holders }) => [semaphore, max, ...(holders ?? [])].join(' ')),
    lock: (id) =>
      change((semaphore) => {
        if (semaphore.semaphore <= 0) return `semaphore is at ${semaphore.semaphore}`
        if (semaphore.holders?.includes(id)) return 'holder exists'
        semaphore.semaphore -= 1
        semaphore.holders = [...(semaphore.holders ?? []), id].sort()
        return undefined
      }),
    unlock: (id) =>
      change((semaphore) => {
        if (!semaphore.holders?.includes(id)) return 'holder does not exist'
        semaphore.semaphore += 1
        semaphore.holders = semaphore.holders.filter((holder) => holder !== id)
        return undefined
      }),
    setMax: (max) =>
      change((semaphore) => {
        semaphore.semaphore -= semaphore.max - max
        semaphore.max = max
        return undefined
      }),
  }
}
