/** Renders objects as YAML, JSON or names. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { qualifiedName, type ResourceType } from '../../../client/resources.ts'
import { toJson } from '../../../encoding/json.ts'
import { toYaml } from '../../../encoding/yaml.ts'

export type ObjectFormat = 'yaml' | 'json' | 'name'

export function isObjectFormat(format: string | undefined): format is ObjectFormat {
  return format === 'yaml' || format === 'json' || format === 'name'
}

function withoutManagedFields(object: ApiObject): ApiObject {
  const { managedFields: _, ...metadata } = object.metadata
  return { ...object, metadata }
}

/** Wraps multiple objects in a `List`, as kubectl does. */
export function renderObjects(objects: readonly ApiObject[], format: 'yaml' | 'json', isList: boolean): string {
  const [first] = objects
  if (!isList && first) return renderObject(first, format)
  const items = objects.map(withoutManagedFields)
  return render({ apiVersion: 'v1', items, kind: 'List', metadata: { resourceVersion: '' } }, format)
}

export function renderObject(object: ApiObject, format: 'yaml' | 'json'): string {
  return render(withoutManagedFields(object), format)
}

function render(value: unknown, format: 'yaml' | 'json'): string {
  return format === 'json' ? `${toJson(value, 4)}\n` : toYaml(value)
}

export function renderName(type: ResourceType, object: ApiObject): string {
  return `${qualifiedName(type, object.metadata.name)}\n`
}
