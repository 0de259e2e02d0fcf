/**
 * The type check fails here if the example controller's declarations disagree with the kinds. This file is outside its
 * directory, which must work without the repository.
 */
import type { Machine } from '../../crds/machine/machine.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type * as Example from './controller/controller.ts'

/** As sent by the server, where an optional field is absent instead of undefined. */
type Json<T> = T extends object ? { [Key in keyof T]: Json<Exclude<T[Key], undefined>> } : T

/** Makes all fields required, because an optional field that the other type lacks would be assignable. */
type Complete<T> = T extends object ? { [Key in keyof T]-?: Complete<Exclude<T[Key], undefined>> } : T

type Assignable<From extends To, To> = [From, To]

export type ReadsAreValid = [Assignable<Json<Machine>, Example.Machine>, Assignable<Json<Unit>, Example.Unit>]

export type FieldsExist = [
  Assignable<Complete<Machine>, Complete<Example.Machine>>,
  Assignable<Complete<Unit>, Complete<Example.Unit>>,
]

export type WritesAreValid = Assignable<Example.Unit, Unit>
