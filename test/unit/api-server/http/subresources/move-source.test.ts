import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { resolveMoveSource } from '../../../../../api-server/http/subresources/move-source.ts'
import { VolumeTransfer } from '../../../../../crds/machine/volume-transfer.ts'

const test = suite('the source of a move')
const UNIT = { spec: { unitName: 'db@1.service' } }

function resolve(spec: object, phase: string, query: string) {
  const status = { phase, sourceMachine: 'm1', machineName: 'm2', sourceVolume: 'pvc-1', stateDirectories: ['db'] }
  const get = ({ kind }: { kind: unknown }) => ({
    bytes: Buffer.from(JSON.stringify({ metadata: {}, ...(kind === VolumeTransfer ? { spec, status } : UNIT) })),
  })
  return resolveMoveSource({ get } as never, { name: 'move' } as never, new URLSearchParams(query)).request
}

test('the transfer determines the volume and the pass, whatever the query says', () => {
  const request = resolve({ claimName: 'data' }, 'Finishing', 'content=rsync&volume=pvc-2&stateDirectory=db&isFinal=')
  assert.equal(request, { read: { content: 'rsync' }, source: { volume: 'pvc-1' }, isFinal: true })
})

test("only a Unit's own state directories are served, and only during a pass", () => {
  const read = (phase: string, name: string) =>
    resolve({ unitName: 'db' }, phase, `content=rsync&stateDirectory=${name}`)
  assert.equal(read('Copying', 'db').source, { stateDirectory: 'db', unitNames: ['db@1.service'] })
  assert.throws(() => read('Copying', 'other'), /does not include the state directory/)
  assert.throws(() => read('Switching', 'db'), /is not copying/)
})

test('a receiver that would not compare its copy is refused in the first pass', () => {
  assert.throws(() => resolve({ claimName: 'data' }, 'Copying', ''), /the agent on m2 is too old/)
})

test.run()
