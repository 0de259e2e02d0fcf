/** Updates; merge patches and strategic ones. */
import { JSON_PATCH, MERGE, NAMESPACES, STRATEGIC, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { APPLY, CONFIG_MAPS, GOING, POD, THERE } from './fixtures.ts'
import {
  bad,
  conflict,
  duplicate,
  type ExpectedStatus,
  forbidden,
  invalid,
  invalidPart,
  invalidPatchResult,
  malformedPatch,
  media,
  notFound,
  type Row,
  required,
  row,
  typed,
  unreadable,
  unsupported,
  wrong,
} from './row.ts'

const UNIT = 'Unit.flotilla.dev'
const units = 'units.flotilla.dev'
const there = (rest: Record<string, unknown> = {}) => unitBody('there.service', {}, rest)
const put = (title: string, body: unknown, refused: ExpectedStatus, path = THERE): Row =>
  row(title, `PUT ${path}`, { body }, refused)
const NO_OBJECT = bad('the object provided is unrecognized (must be of type Unit): json: the body must be an object')
const NO_VERSION = wrong('metadata.resourceVersion', 0, 'must be specified for an update')
const OTHER_NAME = bad('the name of the object (b.service) does not match the name on the URL (there.service)')

export const UPDATES: readonly Row[] = [
  put(
    'PUT with an empty body',
    '',
    unreadable('Unit', /couldn't get version\/kind; json parse error: Unexpected end of JSON input$/),
  ),
  put('PUT of a list', [], NO_OBJECT),
  put('PUT without a version', there(), {
    ...invalid(units, 'there.service', { ...NO_VERSION, message: NO_VERSION.message.replace('0:', '0x0:') }),
  }),
  put('PUT with a stale version', there({ resourceVersion: '1' }), conflict(units, 'there.service')),
  put('PUT with an invalid resourceVersion', there({ resourceVersion: 'x' }), conflict(units, 'there.service')),
  put(
    'PUT with a version that is a number',
    there({ resourceVersion: 1 }),
    bad('metadata.resourceVersion must be a string'),
  ),
  put('PUT under another name', unitBody('b.service', {}, { resourceVersion: '1' }), OTHER_NAME),
  put(
    'PUT of another kind',
    { ...there(), kind: 'Machine' },
    bad(
      'the API version in the data (flotilla.dev/v1, Kind=Machine) does not match the expected API version (flotilla.dev/v1, Kind=Unit)',
    ),
  ),
  put(
    'PUT of a missing object',
    unitBody('none.service', {}, { resourceVersion: '1' }),
    notFound(units, 'none.service'),
    `${UNITS}/none.service`,
  ),
  put(
    'PUT of a missing core object',
    { metadata: { name: 'none' } },
    notFound('configmaps', 'none'),
    `${CONFIG_MAPS}/none`,
  ),
  put(
    'PUT for another namespace',
    { metadata: { name: 'map', namespace: 'x' } },
    bad('the namespace of the provided object does not match the namespace sent on the request'),
    `${CONFIG_MAPS}/map`,
  ),
  row(
    'PUT with an unknown fieldValidation',
    `PUT ${THERE}?fieldValidation=Maybe`,
    { body: there({ resourceVersion: '1' }) },
    invalidPart('UpdateOptions.meta.k8s.io', unsupported('fieldValidation', 'Maybe', '', 'Ignore', 'Strict', 'Warn')),
  ),
  row(
    'POST with an unknown dryRun',
    `POST ${UNITS}?dryRun=Some`,
    { body: unitBody('a.service') },
    invalidPart('CreateOptions.meta.k8s.io', unsupported('dryRun', ['Some'], 'All')),
  ),
  row(
    'POST with an unprintable fieldManager',
    `POST ${UNITS}?fieldManager=a%0Ab`,
    { body: unitBody('a.service') },
    invalidPart('CreateOptions.meta.k8s.io', wrong('fieldManager', 'a\nb', 'should only contain printable characters')),
  ),
]

const patch = (title: string, type: string, body: unknown, refused: ExpectedStatus, path = THERE): Row =>
  row(title, `PATCH ${path}`, { type, body }, refused)
const PATCHES = media(JSON_PATCH, MERGE, STRATEGIC, APPLY)

export const MERGES: readonly Row[] = [
  patch('a patch with an unsupported type', 'application/json', {}, PATCHES),
  patch('a patch in YAML', 'application/yaml', {}, PATCHES),
  row('a patch without a type', `PATCH ${THERE}`, { type: null, body: '{}' }, PATCHES),
  patch('of a missing object', MERGE, {}, notFound(units, 'none.service'), `${UNITS}/none.service`),
  patch('no JSON', MERGE, '{', unreadable('Unit', /couldn't get version\/kind; json parse error: /)),
  patch('a string', MERGE, '"x"', malformedPatch('string')),
  patch('null', MERGE, 'null', malformedPatch('null')),
  patch('a list', MERGE, [], malformedPatch('array')),
  patch(
    'a string for a map',
    MERGE,
    { data: 'x' },
    invalidPatchResult(
      { data: 'x' },
      'json: cannot unmarshal string into Go struct field ConfigMap.data of type object',
    ),
    `${CONFIG_MAPS}/map`,
  ),
  patch(
    'strategic: a list for a map',
    STRATEGIC,
    { data: [] },
    invalidPatchResult({ data: [] }, 'json: cannot unmarshal array into Go struct field ConfigMap.data of type object'),
    `${CONFIG_MAPS}/map`,
  ),
  patch(
    'a finalizer without a domain',
    MERGE,
    { metadata: { finalizers: ['tidy'] } },
    invalid(
      'ConfigMap',
      'map',
      wrong('metadata.finalizers[0]', 'tidy', 'name is neither a standard finalizer name nor is it fully qualified'),
    ),
    `${CONFIG_MAPS}/map`,
  ),
  patch(
    'to another kind',
    MERGE,
    { kind: 'Pod' },
    invalidPatchResult(
      { kind: 'Pod' },
      'the API version in the data (flotilla.dev/v1, Kind=Pod) does not match the expected API version (flotilla.dev/v1, Kind=Unit)',
    ),
  ),
  patch('to another name', MERGE, { metadata: { name: 'b.service' } }, OTHER_NAME),
  patch(
    'to another uid',
    MERGE,
    { metadata: { uid: 'other' } },
    conflict(
      units,
      'there.service',
      /Precondition failed: UID in precondition: other, UID in object meta: [0-9a-f-]{36}/,
    ),
  ),
  patch('of a stale version', MERGE, { metadata: { resourceVersion: '1' } }, conflict(units, 'there.service')),
  patch('without the spec', MERGE, { spec: null }, invalid(UNIT, 'there.service', required('spec'))),
  patch(
    'of a wrong type',
    MERGE,
    { spec: { replicas: 'x' } },
    invalid(UNIT, 'there.service', typed('spec.replicas', 'string', 'integer')),
  ),
  patch(
    'of an unknown field under Strict',
    MERGE,
    { spec: { bogus: 1 } },
    invalidPatchResult({ spec: { bogus: 1 } }, 'strict decoding error: unknown field "spec.bogus"'),
    `${THERE}?fieldValidation=Strict`,
  ),
  patch(
    'of a duplicate field under Strict',
    MERGE,
    '{"spec":{"content":"[Service]","content":"[Service]"}}',
    invalidPatchResult({ spec: { content: '[Service]' } }, 'strict decoding error: duplicate field "spec.content"'),
    `${THERE}?fieldValidation=Strict`,
  ),
  patch(
    'of an immutable field',
    MERGE,
    { spec: { unitName: 'other.service' } },
    invalid(
      UNIT,
      'there.service',
      wrong('spec.unitName', 'other.service', 'field is immutable: delete the unit and create it under the new name'),
    ),
  ),
  patch(
    'of a duplicate key',
    MERGE,
    { spec: { environment: [{ name: 'A' }, { name: 'A' }] } },
    invalid(UNIT, 'there.service', duplicate('spec.environment[1]', { name: 'A' })),
  ),
  patch(
    'a new finalizer on a terminating object',
    MERGE,
    { metadata: { finalizers: ['x/y', 'x/z'] } },
    invalid(
      UNIT,
      'going.service',
      forbidden(
        'metadata.finalizers',
        'no new finalizers can be added if the object is being deleted, found new finalizers ["x/z"]',
      ),
    ),
    GOING,
  ),
  patch(
    'with force',
    MERGE,
    {},
    invalidPart('PatchOptions.meta.k8s.io', forbidden('force', 'may not be specified for non-apply patch')),
    `${THERE}?force=true`,
  ),
  patch(
    'with an unknown dryRun value',
    MERGE,
    {},
    invalidPart('PatchOptions.meta.k8s.io', unsupported('dryRun', ['Most'], 'All')),
    `${THERE}?dryRun=Most`,
  ),
  patch('strategic: a list', STRATEGIC, [], malformedPatch('array'), `${NAMESPACES}/default`),
  patch(
    'strategic: an unknown directive',
    STRATEGIC,
    { metadata: { $patch: 'explode' } },
    bad('unknown $patch directive "explode": merge, replace and delete are known'),
    `${NAMESPACES}/default`,
  ),
  patch(
    'strategic: an element without its key',
    STRATEGIC,
    { spec: { containers: [{ image: 'x' }] } },
    bad('map: {"image":"x"} does not contain declared merge key: name'),
    POD,
  ),
  patch(
    'strategic: a list element that is a string',
    STRATEGIC,
    { spec: { containers: ['x'] } },
    bad('map: "x" does not contain declared merge key: name'),
    POD,
  ),
]
