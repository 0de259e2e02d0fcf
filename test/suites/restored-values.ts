/** Checks that values which serialization could corrupt survive a backup and restore. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Store } from '../../api-server/store/store.ts'
import { KINDS } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { parseJson } from '../../lib/encoding/json.ts'
import { tempDir } from '../support/temp-dir.ts'
import { withRegistry } from '../unit/api-server/registry/with-registry.ts'

/** Integers beyond 2^53, keys that every JavaScript object has, and text that looks like a number. */
const DATA =
  '{"large":9007199254740993,"least":-9223372036854775808,"half":0.5,"__proto__":{"large":9007199254740995},"constructor":"e2","texts":["e2","0o644","12e999","9007199254740993","1e3","-0",""]}'

const REVISION = KINDS.find(({ kind }) => kind === 'ControllerRevision') as Kind
const PLACE = { kind: REVISION, namespace: 'default', name: 'exact' }
const KEY = '/r/apps/controllerrevisions/default/exact'

const storedIn = async (store: Store) => Buffer.from((await store.get(KEY)).kv?.value ?? []).toString()

/** Creates the object through the API, backs up `store` and verifies the result of `restore`. Closes both stores. */
export async function checkRestoredValues(store: Store, restore: (file: string) => Promise<Store>): Promise<void> {
  const file = join(tempDir(), 'backup')
  const stored = await withRegistry(async ({ registry }) => {
    const metadata = '"metadata":{"name":"exact","namespace":"default"}'
    const object = `{"apiVersion":"apps/v1","kind":"ControllerRevision",${metadata},"revision":1,"data":${DATA}}`
    await registry.create(REVISION, 'default', parseJson(object) as ApiObject)
    await store.snapshot(file)
    return storedIn(store)
  }, store)
  assert.ok(stored.includes(`"data":${DATA}`), stored)
  const restored = await restore(file)
  await withRegistry(async ({ registry }) => {
    assert.is(await storedIn(restored), stored)
    assert.ok(registry.get(PLACE).bytes.toString().includes(`"data":${DATA}`), 'as it is served')
  }, restored)
}
