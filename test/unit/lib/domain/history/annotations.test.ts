/** What undo does with each declared annotation. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { KEYS } from '../../../../../crds/keys/index.ts'
import type { ApiObject } from '../../../../../crds/kind/kind.ts'
import { STATE_ANNOTATIONS } from '../../../../../lib/domain/history/content.ts'
import { restoredObject } from '../../../../../lib/domain/history/restore.ts'

const test = suite('undo and annotations')

/** The value after the undo of a change, and after the undo of a deletion. */
const OUTCOMES = { restore: ['earlier', 'earlier'], keep: ['current', 'earlier'], forget: ['current', undefined] }

function undo(kind: string, key: string): (string | undefined)[] {
  const withValue = (value: string): ApiObject => ({
    apiVersion: 'v1',
    kind,
    metadata: { name: 'a', annotations: { [key]: value } },
  })
  const restored = [withValue('current'), undefined].map((current) => restoredObject(withValue('earlier'), current))
  return restored.map(({ metadata }) => metadata.annotations?.[key])
}

test('these annotations are never written again', () => {
  assert.equal([...STATE_ANNOTATIONS].toSorted(), [
    'control-plane.alpha.kubernetes.io/leader',
    'deployment.kubernetes.io/revision',
    'deprecated.daemonset.template.generation',
    'flotilla.dev/certificates',
    'flotilla.dev/compose-displacement',
    'flotilla.dev/data-replaced-at',
    'flotilla.dev/directory',
    'flotilla.dev/evict-from',
    'flotilla.dev/exits',
    'flotilla.dev/held-by',
    'flotilla.dev/keep-until',
    'flotilla.dev/last-failed-run',
    'flotilla.dev/moved-from',
    'flotilla.dev/moved-unready',
    'flotilla.dev/newer-copy',
    'flotilla.dev/pending-switch',
    'flotilla.dev/port-claims',
    'flotilla.dev/previous-reclaim-policy',
    'flotilla.dev/reboot',
    'flotilla.dev/replaced-by',
    'flotilla.dev/replaced-volume',
    'flotilla.dev/restores',
    'flotilla.dev/start-exited',
    'flotilla.dev/update-awaited-pods',
    'flotilla.dev/update-drained',
    'flotilla.dev/update-postponed',
    'flotilla.dev/update-turn',
    'flotilla.dev/update-undo',
    'flotilla.dev/used-bytes',
    'flotilla.dev/volume-binding-mode',
    'ingress.flotilla.dev/host-claims',
    'ingress.flotilla.dev/take-ports',
    'volume.kubernetes.io/selected-node',
    'volume.kubernetes.io/storage-provisioner',
  ])
})

test('undo treats each annotation as it is declared', () => {
  for (const { key, type, on, undo: rule = 'none' } of KEYS) {
    if (type !== 'annotation' || rule === 'none') continue
    for (const kind of on) assert.equal(undo(kind, key), OUTCOMES[rule], `${key} of a ${kind}`)
  }
})

test("of a volume's annotations, undo restores only shared-path", () => {
  const keys = ['flotilla.dev/unknown', ...KEYS.map(({ key }) => key).filter((key) => key.startsWith('flotilla.dev/'))]
  const restored = keys.filter((key) => undo('PersistentVolume', key)[0] === 'earlier')
  assert.equal(restored, ['flotilla.dev/shared-path'])
})

test.run()
