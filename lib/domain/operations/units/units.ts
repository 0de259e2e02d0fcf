/** Unit name resolution, location and set membership. */
import type { Unit } from '../../../../crds/unit/unit.ts'
import { checkUnitName } from '../../../../crds/unit/unit-name.ts'
import { parentUid } from '../../../../crds/unit/unit-set.ts'
import { UNITS } from '../../../client/resources.ts'
import { listObjects, readObject } from '../client/objects.ts'
import type { UserApi } from '../client/session.ts'

/** The machine that holds the unit, else the one it is scheduled to. */
export function holderOf({ spec, status }: Readonly<Unit>): string | undefined {
  return status?.machineName || spec.machineName || undefined
}

export function isInstanceOf(unit: Readonly<Unit>, { metadata }: Readonly<Unit>): boolean {
  return metadata.uid !== undefined && parentUid(unit) === metadata.uid
}

/** In the order of their names, `web@2` before `web@10`. */
export async function instancesOf(api: UserApi, set: Readonly<Unit>, signal: AbortSignal): Promise<Readonly<Unit>[]> {
  const { items } = await listObjects(api, UNITS, { signal })
  return items.filter((unit) => isInstanceOf(unit, set)).toSorted(byName)
}

export async function readUnit(api: UserApi, name: string, signal: AbortSignal): Promise<Readonly<Unit>> {
  return await readObject(api, UNITS, name, { signal })
}

export function byName(one: Readonly<Unit>, other: Readonly<Unit>): number {
  return one.metadata.name.localeCompare(other.metadata.name, 'en', { numeric: true })
}

/** Converts `web`, `unit/web.service` or `units/web.service` to a Unit name. As in systemctl, `.service` is implied. */
export function unitNameOf(word: string): string {
  const name = word.replace(/^(units?|un)(\.flotilla\.dev)?\//i, '')
  if (name.includes('/')) throw new Error(`"${word}" is not a unit; run "flotilla get units" to list them`)
  return checkUnitName(name) === undefined ? name : `${name}.service`
}
