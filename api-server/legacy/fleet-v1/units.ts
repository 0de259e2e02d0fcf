/** Serves `/units` and `/units/NAME`. */
import { setTimeout as delay } from 'node:timers/promises'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { checkUnitName, isTemplate } from '../../../crds/unit/unit-name.ts'
import { checkPlacement } from '../../../crds/unit/unit-placement.ts'
import { updatedBy } from '../../registry/managed-fields/ownership.ts'
import type { ObjectLocation } from '../../registry/registry.ts'
import { type Call, FleetApiError, loadUnitViews, machineFinder, type Reply, UNIT, UnitBody } from './call.ts'
import { toFleetUnit, toUnitView, type UnitView } from './fleet-objects.ts'
import { listBody, pageOf } from './page.ts'
import { checkOptions, textOf, type UnitOption } from './unit-options.ts'

const OWNERSHIP = updatedBy({ manager: 'fleet-v1' })
const UNIT_NOT_FOUND = 'unit does not exist'
const STATES: ReadonlySet<string> = new Set(['inactive', 'loaded', 'launched'])

export async function listUnits(call: Call): Promise<Reply> {
  call.requirePermission({ verb: 'list', kind: UNIT })
  const all = (await loadUnitViews(call)).filter(isShown)
  const { items, nextPageToken } = pageOf(all, call.query)
  const machineOf = machineFinder(call)
  const units = items.map((seen) => toFleetUnit(seen, machineOf))
  return { status: 200, body: listBody('units', units, nextPageToken) }
}

export function getUnit(call: Call): Reply {
  const name = call.item ?? ''
  call.requirePermission({ verb: 'get', kind: UNIT, name })
  const shown = toFleetUnit(found(call, name), machineFinder(call))
  const isRunning = shown.currentState === 'loaded' && call.stops.isReportedAsLaunched(name)
  return { status: 200, body: isRunning ? { ...shown, currentState: 'launched' } : shown }
}

export async function deleteUnit(call: Call): Promise<Reply> {
  const name = call.item ?? ''
  const guard = (object: ApiObject) => call.requirePermission({ verb: 'delete', kind: UNIT, name, object })
  call.requirePermission({ verb: 'delete', kind: UNIT, name, ...subject(call, name) })
  found(call, name)
  await call.registry.delete(placeOf(name), { guard, author: call.author })
  return { status: 204 }
}

/** Returns 201 for a new unit or new content, whose desired state defaults to inactive, and 204 for a state change. */
export async function putUnit(call: Call): Promise<Reply> {
  const item = call.item ?? ''
  const body = await call.bodies.read(call.request, UnitBody)
  const name = body.name || item
  if (name !== item)
    throw new FleetApiError(400, `name in URL "${item}" differs from unit name in request body "${name}"`)
  const nameError = checkUnitName(name)
  if (nameError !== undefined) throw new FleetApiError(400, nameError)
  const desired = body.desiredState || undefined
  const options = (body.options ?? []).map(({ section, name: key, value }) => ({
    section: section ?? '',
    name: key ?? '',
    value: value ?? '',
  }))
  await call.registry.cacheSync.ensure()
  const before = lookUp(call, name)
  if (call.audited && !before) call.audited.verb = 'create'
  call.requirePermission({
    verb: before ? 'update' : 'create',
    kind: UNIT,
    ...(before && { name, object: before.unit }),
  })
  if (before === undefined) return createUnit(call, { name, desired, options })
  const isNewText = options.length > 0 && textOf(options) !== before.text
  if (isNewText) return changeUnit(call, { name, desired: desired ?? 'inactive', content: contentOf(options) }, 201)
  if (desired === undefined) throw new FleetApiError(409, 'must provide DesiredState to update existing unit')
  // A restart must produce a new process, but an agent that saw only the second write would keep the old one.
  if (call.stops.end(name) && desired === 'launched') await untilStopped(call, name)
  const answer = await changeUnit(call, { name, desired }, 204)
  if (desired === 'loaded' && isLaunched(before)) call.stops.begin(name)
  return answer
}

const isLaunched = ({ unit }: UnitView): boolean => unit.status?.currentState === 'launched'
const STOP_SEEN_WITHIN_MS = 5_000
const POLL_INTERVAL_MS = 25

/** Waits, with a timeout, until the agent reports that the unit has stopped. */
async function untilStopped(call: Call, name: string): Promise<void> {
  const endMs = performance.now() + STOP_SEEN_WITHIN_MS
  for (let seen = lookUp(call, name); seen && isLaunched(seen) && performance.now() < endMs; seen = lookUp(call, name))
    await delay(POLL_INTERVAL_MS)
}

interface NewUnit {
  readonly name: string
  readonly desired: string | undefined
  readonly options: readonly UnitOption[]
}

async function createUnit(
  { registry, author }: Call,
  { name, desired = 'inactive', options }: NewUnit,
): Promise<Reply> {
  if (options.length === 0) throw new FleetApiError(409, 'unit does not exist and options field empty')
  const content = contentOf(options)
  checkState(name, desired)
  const { apiVersion, kind } = { apiVersion: `${UNIT.group}/${UNIT.version}`, kind: UNIT.kind }
  const object = { apiVersion, kind, metadata: { name }, spec: { content, desiredState: desired } }
  const { warnings } = await registry.create(UNIT, undefined, object, { ownership: OWNERSHIP, author })
  return { status: 201, warnings }
}

interface Change {
  readonly name: string
  readonly desired: string
  readonly content?: string
}

async function changeUnit(call: Call, { name, desired, content }: Change, status: number): Promise<Reply> {
  checkState(name, desired)
  const change = (current: ApiObject): ApiObject => ({
    ...current,
    spec: { ...(current.spec as object), desiredState: desired, ...(content !== undefined && { content }) },
  })
  const guard = (object: ApiObject, next?: ApiObject) =>
    call.requirePermission({ verb: 'update', kind: UNIT, name, object, next })
  const { warnings } = await call.registry.update(placeOf(name), change, undefined, {
    ownership: OWNERSHIP,
    guard,
    author: call.author,
  })
  return { status, warnings }
}

/** Rejects invalid states, which fleet stored for existing units and then could not read. */
function checkState(name: string, desired: string): void {
  if (!STATES.has(desired))
    throw new FleetApiError(400, `invalid DesiredState "${desired}": must be inactive, loaded or launched`)
  if (isTemplate(name) && desired !== 'inactive') throw new FleetApiError(400, `cannot activate template "${name}"`)
}

/** Unlike fleet, validates replacement content like that of a new unit. */
function contentOf(options: readonly UnitOption[]): string {
  const content = textOf(options)
  const problem = checkOptions(options) ?? checkPlacement(content)[0]?.message
  if (problem !== undefined) throw new FleetApiError(400, problem)
  return content
}

const placeOf = (name: string): ObjectLocation => ({ kind: UNIT, namespace: undefined, name })

/** Hides terminating units and instances of Global units. */
const isShown = ({ isGlobalInstance, isDeleting }: UnitView): boolean => !isGlobalInstance && !isDeleting

function lookUp({ registry }: Call, name: string): UnitView | undefined {
  const entry = registry.find(placeOf(name))
  const seen = entry && toUnitView(entry)
  return seen && isShown(seen) ? seen : undefined
}

function found(call: Call, name: string): UnitView {
  const seen = lookUp(call, name)
  if (seen === undefined) throw new FleetApiError(404, UNIT_NOT_FOUND)
  return seen
}

function subject(call: Call, name: string) {
  const seen = lookUp(call, name)
  return seen && { object: seen.unit }
}
