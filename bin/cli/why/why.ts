export * from '../status/why.ts'
