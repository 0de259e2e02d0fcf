/** A replicated unit for machines that share the test's file system. Its instances record their starts. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Unit } from '../../../crds/unit/unit.ts'
import { PROGRESSING } from '../../../crds/unit/unit-conditions.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

export interface CountingSet {
  readonly name: string
  readonly manifest: Pick<Unit, 'apiVersion' | 'kind' | 'metadata'> & { readonly spec: Partial<Unit['spec']> }
  read(): Promise<Readonly<Unit>>
  /** How often each of the three instances has started. */
  countStarts(): number[]
  /** Makes the next starts of an instance fail, or stay in `ExecStartPre=`, until the returned function is called. */
  obstruct(instance: number, how: 'fail' | 'hang'): () => void
  /** Waits for this reason of the Progressing condition, in the current generation. */
  waitForReason(reason: string): Promise<Readonly<Unit>>
}

/** Resolves when all instances are available. */
export async function createCountingSet(
  admin: ApiClient,
  prefix: string,
  spec: Partial<Unit['spec']> = {},
): Promise<CountingSet> {
  const directory = tempDir()
  const name = `${prefix}@.service`
  const content = `[Service]
WorkingDirectory=${directory}
ExecStartPre=/bin/sh -c "echo %i >> starts; while test -e hang-%i; do sleep 0.1; done; test ! -e fail-%i"
ExecStart=/bin/sleep 1000
`
  const manifest = {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name },
    spec: { replicas: 3, content, ...spec },
  } as const
  const set: CountingSet = {
    name,
    manifest,
    read: () => admin.get(Unit, name),
    countStarts() {
      const starts = readFileSync(join(directory, 'starts'), 'utf8').split('\n')
      return ['1', '2', '3'].map((instance) => starts.filter((line) => line === instance).length)
    },
    obstruct(instance, how) {
      const path = join(directory, `${how}-${instance}`)
      writeFileSync(path, '')
      return () => rmSync(path)
    },
    waitForReason(reason) {
      const readIfReached = async (): Promise<Readonly<Unit> | undefined> => {
        const unit = await set.read()
        const condition = findCondition(unit.status?.conditions, PROGRESSING)
        return condition?.reason === reason && condition.observedGeneration === unit.metadata.generation
          ? unit
          : undefined
      }
      return until(readIfReached, { what: `${name} reports ${reason}`, timeoutMs: 60_000 })
    },
  }
  await admin.create(Unit, manifest)
  await set.waitForReason('Complete')
  return set
}
