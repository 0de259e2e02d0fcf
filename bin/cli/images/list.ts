/** `flotilla image list` */
import { shortImageId } from '../../../crds/image/reference.ts'
import { age } from '../../../crds/kind/age.ts'
import { LOADED_IMAGES } from '../../../lib/client/resources.ts'
import { describeImages, type FleetImage } from '../../../lib/domain/images/listing.ts'
import { hasPermission, permissionFor } from '../../../lib/domain/operations/client/permissions.ts'
import { formatBytes } from '../../../lib/util/quantities.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Session } from '../client/session.ts'
import { tablePrinter } from '../terminal/table.ts'
import { listMachines, listRecords, requireFleetImages } from './fleet.ts'
import { listNamespaceImages } from './namespace.ts'

const COLUMNS = ['Name', 'ID', 'Arch', 'Size', 'Age', 'Machines', 'Usage', 'Used by', 'Backup'].map((name) => ({
  name,
}))

/** One item per name and architecture. */
export async function listFleetImages(session: Session): Promise<FleetImage[]> {
  const [records, fleet] = await Promise.all([listRecords(session), listMachines(session)])
  return describeImages(records, fleet)
}

export async function printImages(
  session: Session,
  options: { readonly output?: string; readonly namespace?: string },
): Promise<void> {
  const { out } = session
  const namespace = options.namespace ?? (await findConfinedNamespace(session))
  if (!namespace) await requireFleetImages(session, [])
  const images = namespace ? (await listNamespaceImages(session, namespace)).items : await listFleetImages(session)
  if (options.output === 'json') return await out.json(images)
  const scope = namespace ? ` -n ${namespace}` : ''
  if (images.length === 0)
    return out.note(`no images are loaded; run "docker save IMAGE | flotilla image load -${scope}"`)
  const now = new Date()
  const rows = images.map((image) => ({ cells: formatCells(image, now) }))
  await out.write(tablePrinter(COLUMNS, { paint: out.paint }).print(rows))
  if (images.some(({ recovered }) => recovered))
    out.note(
      `Recovered images may be newer than the server's restored backup; deploy them, or run "flotilla image remove NAME${scope}"`,
    )
  const unavailable = images.filter(({ machines }) => machines.length === 0)
  const restorable = unavailable.filter(({ backup }) => backup).map(({ name }) => name)
  if (restorable.length > 0)
    out.note(`no ready machine has ${restorable.join(', ')}; it is restored from its backup if a workload needs it`)
  const lost = unavailable.filter(({ backup, offlineMachines }) => !backup && offlineMachines.length === 0)
  if (lost.length > 0) out.note(`warning: no machine has ${lost.map(({ name }) => name).join(', ')}; load it again`)
}

/** The kubeconfig's namespace, for a user who may not list the images of the whole fleet. */
async function findConfinedNamespace(session: Session): Promise<string | undefined> {
  const { namespace } = session.api
  if (namespace === 'default' || (await hasPermission(session, permissionFor('list', LOADED_IMAGES)))) return undefined
  session.out.note(`showing only the images of the namespace ${namespace}`)
  return namespace
}

function formatCells(image: FleetImage, now: Date): string[] {
  const holders = [...image.machines, ...image.offlineMachines.map((name) => `${name} (down)`)]
  return [
    image.name,
    shortImageId(image.id),
    image.architecture ?? '<none>',
    formatBytes(image.sizeBytes),
    age(image.loadedAt, now),
    abbreviateList(holders, 4, ',') || '<none>',
    image.recovered ? 'Recovered' : image.usage,
    abbreviateList(image.usedBy, 2, ',') || '<none>',
    image.backup ? `${age(image.backup.time, now)} ago` : '<none>',
  ]
}
