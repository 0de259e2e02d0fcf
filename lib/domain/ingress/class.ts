/** The built-in IngressClass, and which Ingresses belong to it. Pure. */

import { AUTOMATIC_DEFAULT, INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import type { ObjectOf } from '../../../crds/kind/kind.ts'
import type * as network from '../../../crds/kubernetes/network.ts'

export type Ingress = Readonly<ObjectOf<typeof network.Ingress>>
export type IngressClass = Readonly<ObjectOf<typeof network.IngressClass>>

export const CLASS_NAME = 'flotilla'
export const IS_DEFAULT = 'ingressclass.kubernetes.io/is-default-class'
const LEGACY_CLASS = 'kubernetes.io/ingress.class'
/** The Machine condition that reports the machine's proxy. Present only while the fleet has an Ingress to serve. */
export const INGRESS_READY = 'IngressReady'
/** The TCP ports of the proxy on each machine. */
export const INGRESS_PORTS: readonly number[] = [80, 443]

export const isOfOtherController = ({ spec }: IngressClass): boolean => spec?.controller !== INGRESS_CONTROLLER

export const addClassCommand = (name: string): string =>
  `flotilla ingress add-class ${/^[\w.-]{1,253}$/.test(name) ? name : 'NAME'}`

/** Of several defaults the newest wins, and of those the first by name. */
export function defaultClassOf(classes: readonly IngressClass[]): IngressClass | undefined {
  const createdMs = ({ metadata }: IngressClass) => Date.parse(metadata.creationTimestamp ?? '')
  const hasOthers = classes.some(isOfOtherController)
  return classes
    .filter(({ metadata }) => metadata.annotations?.[IS_DEFAULT] === 'true')
    .filter(({ metadata }) => !hasOthers || metadata.annotations?.[AUTOMATIC_DEFAULT] === undefined)
    .sort((a, b) => createdMs(b) - createdMs(a) || (a.metadata.name < b.metadata.name ? -1 : 1))[0]
}

export function classNameOf({ metadata, spec }: Ingress): string | undefined {
  return spec?.ingressClassName ?? metadata.annotations?.[LEGACY_CLASS]
}

/** An Ingress that names no class belongs to the default class. */
export function classOf(ingress: Ingress, classes: readonly IngressClass[]): IngressClass | undefined {
  const name = classNameOf(ingress)
  return name === undefined ? defaultClassOf(classes) : classes.find(({ metadata }) => metadata.name === name)
}

export const isOfBuiltInClass = (ingress: Ingress, classes: readonly IngressClass[]): boolean =>
  classOf(ingress, classes)?.spec?.controller === INGRESS_CONTROLLER
