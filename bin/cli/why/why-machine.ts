export * from '../../../controllers/diagnosis/explain/machine.ts'
