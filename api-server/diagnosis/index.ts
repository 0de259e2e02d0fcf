/**
 * Finds what is unhealthy in a fleet, and why. It is not a control loop: it runs on request, in the API server, and
 * writes nothing. `flotilla status`, `flotilla why`, the console and the `flotilla_problems` metric all use it.
 */

import { type Assessment, CONTROL_PLANE, type ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import { assess } from './assess.ts'
import { reportFleet } from './fleet-report.ts'
import { explainAdvanceWarnings } from './health/advance-warnings.ts'
import { explainBackups, listBackupAges } from './health/backup.ts'
import { assessControlPlane } from './health/control-plane.ts'
import { explainData } from './health/data.ts'
import { explainHeartbeats } from './health/heartbeats.ts'
import { explainRestoreTests } from './health/restore-test.ts'
import { withStartup } from './health/startup.ts'
import { forEachYielding, Indexes } from './object-index.ts'
import type { Diagnoser, ObjectSource, Viewer } from './source.ts'
import { View } from './view.ts'

export function createDiagnoser(source: ObjectSource, now: () => Date = () => new Date()): Diagnoser {
  const shared = { source, indexes: new Indexes(source), parsed: new WeakMap() }
  return {
    fleet: (viewer) => reportFleet(new View(shared, viewer.canRead, now()), viewer),
    backupAges: (viewer) => listBackupAges(new View(shared, viewer.canRead, now())),
    objects: async (viewer, query) => {
      const view = new View(shared, viewer.canRead, now(), query)
      const assessments: Assessment[] = []
      await forEachYielding(query.objects, async (ref) => void assessments.push(await assessRef(ref, view, viewer)))
      return { assessments }
    },
  }
}

async function assessRef(ref: ObjectRef, view: View, viewer: Viewer): Promise<Assessment> {
  if (ref.kind === CONTROL_PLANE) {
    const checks = await view.memoize('control plane', async () =>
      assessControlPlane(await viewer.controlPlane?.(), view, viewer.storeOutage),
    )
    const known = checks.map(({ object }) => object.name).join(', ') || 'none'
    const check = checks.find(({ object }) => object.name === ref.name)
    return check ?? unavailable(ref, 'NotFound', `is not among the checks that you may see: ${known}`)
  }
  const kind = view.findKind(ref)
  if (kind === undefined) return unavailable(ref, 'NotFound', 'is of an unknown kind')
  const namespace = kind.scope === 'Namespaced' ? (ref.namespace ?? 'default') : undefined
  if (!view.canGet(kind, namespace, ref.name))
    return unavailable(ref, 'Forbidden', 'cannot be read with your permissions')
  const object = view.get(kind, namespace, ref.name)
  if (object === undefined) return unavailable(ref, 'NotFound', 'does not exist')
  const judged = await withStartup(object, await assess(object, view), view)
  // Without the store, the heartbeats of healthy machines do not arrive either.
  const observed = viewer.storeOutage ? judged : explainHeartbeats(object, judged, view)
  const withBackups = await explainBackups(object, observed, view)
  const assessment = await explainData(object, withBackups, view)
  return explainRestoreTests(object, explainAdvanceWarnings(object, assessment, view), view)
}

function unavailable(object: ObjectRef, reason: string, verdict: string): Assessment {
  const cause = { object, reason, message: `it ${verdict}` }
  return { object, health: 'failed', verdict, tone: 'bad', because: [], next: [], cause }
}
