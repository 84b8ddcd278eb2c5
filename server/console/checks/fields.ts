// Fails if a field of a response in docs/openapi.json is neither read by the console nor listed,
// with a reason, in omitted-fields.json; and if that list has an entry that no longer applies.
//
// A field is read if the compiler resolves a property access or a destructuring to it, or to the
// property of another type that its object is passed as.
import { readFileSync } from 'node:fs';
import ts from 'typescript';

const DOCUMENT = '../../docs/openapi.json';
const OMISSIONS = 'checks/omitted-fields.json';
/** How far into nested objects and arrays a passed value is followed. */
const DEPTH_MAX = 4;

interface Schema {
  $ref?: string;
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  items?: Schema;
  allOf?: Schema[];
  anyOf?: Schema[];
  oneOf?: Schema[];
}

interface Content {
  $ref?: string;
  content?: Record<string, { schema?: Schema }>;
}

interface Document {
  paths: Record<string, Record<string, { responses?: Record<string, Content> }>>;
  components: { schemas: Record<string, Schema>; responses?: Record<string, Content> };
}

const readJson = (file: string): unknown => JSON.parse(readFileSync(file, 'utf8'));

/** As `Schema.field`. The document repeats the item in each `Page_Item`; the console has `Page<Item>`. */
function responseFields({ paths, components }: Document): Set<string> {
  const [fields, seen] = [new Set<string>(), new Set<string>()];
  const visitNamed = (name: string) => {
    if (seen.has(name)) return;
    seen.add(name);
    const schema = components.schemas[name];
    if (!schema) throw new Error(`${DOCUMENT} lacks the schema ${name}`);
    if (!name.startsWith('Page_')) {
      visit(schema, name);
      return;
    }
    for (const field of Object.keys(schema.properties ?? {})) fields.add(`Page.${field}`);
    visitNamed(name.slice('Page_'.length));
  };
  const visit = (schema: Schema | boolean | undefined, path: string) => {
    if (typeof schema !== 'object') return;
    if (schema.$ref) visitNamed(schema.$ref.replace(/.*\//, ''));
    for (const [name, field] of Object.entries(schema.properties ?? {})) {
      fields.add(`${path}.${name}`);
      visit(field, `${path}.${name}`);
    }
    const { items, additionalProperties, allOf, anyOf, oneOf } = schema;
    for (const part of [items, additionalProperties, allOf, anyOf, oneOf].flat()) visit(part, path);
  };
  const operations = Object.values(paths).flatMap((methods) => Object.values(methods));
  for (const responses of [components.responses, ...operations.map((it) => it.responses)]) {
    for (const { content } of Object.values(responses ?? {})) {
      for (const { schema } of Object.values(content ?? {})) visit(schema, 'inline');
    }
  }
  // Nothing refers to the data of server-sent events.
  const text = JSON.stringify({ paths, components });
  for (const name of Object.keys(components.schemas)) {
    if (!text.includes(`"#/components/schemas/${name}"`)) visitNamed(name);
  }
  return fields;
}

/** The name of a field of the API's types, from its declaration. */
function nameOf(declaration: ts.Node): string | null {
  if (!/\/src\/api\/(schema\.d|types)\.ts$/.test(declaration.getSourceFile().fileName)) return null;
  const names = [];
  for (let node = declaration; !ts.isSourceFile(node); node = node.parent) {
    if (ts.isPropertySignature(node) || ts.isInterfaceDeclaration(node))
      names.unshift(node.name.getText());
  }
  return names.join('.').replace(/^components\.schemas\./, '');
}

function loadProgram() {
  const { config } = ts.readConfigFile('tsconfig.json', (file) => ts.sys.readFile(file)) as {
    config: object;
  };
  const { fileNames, options } = ts.parseJsonConfigFileContent(config, ts.sys, process.cwd());
  const sources = fileNames.filter((file) =>
    /\/src\/.*(?<!\.test|\.d)\.tsx?$/.test(file.slice(process.cwd().length)),
  );
  const program = ts.createProgram(sources, options);
  return {
    checker: program.getTypeChecker(),
    files: sources.flatMap((file) => program.getSourceFile(file) ?? []),
  };
}

/** The values that `node` passes on, possibly as another type. */
function passedBy(node: ts.Node): readonly ts.Expression[] {
  if (ts.isCallExpression(node)) return node.arguments;
  if (ts.isArrayLiteralExpression(node)) return node.elements;
  return ts.isJsxExpression(node) && node.expression ? [node.expression] : [];
}

function readFields(): Set<string> {
  const { checker, files } = loadProgram();
  const read = new Set<ts.Node>();
  /** For a property, those whose values are passed as it. */
  const sources = new Map<ts.Node, Set<ts.Node>>();
  const variants = (type: ts.Type) => (type.isUnion() ? type.types : [type]);
  const properties = (type: ts.Type, name: string) =>
    variants(type).flatMap((each) => checker.getApparentType(each).getProperty(name) ?? []);
  const declarations = (symbols: ts.Symbol[]) => symbols.flatMap((it) => it.declarations ?? []);
  const markRead = (object: ts.Node, name: string) => {
    for (const each of declarations(properties(checker.getTypeAtLocation(object), name)))
      read.add(each);
  };
  const isOwn = (node: ts.Node) => !node.getSourceFile().fileName.includes('/node_modules/');
  const pass = (value: ts.Type, as: ts.Type, depth: number) => {
    const [from, to] = [value.getNonNullableType(), as.getNonNullableType()];
    if (from === to || depth > DEPTH_MAX) return;
    const [item, asItem] = [from.getNumberIndexType(), to.getNumberIndexType()];
    if (item && asItem) {
      pass(item, asItem, depth + 1);
      return;
    }
    // A `Column<Part>` among `Column<Row>`s is given rows.
    if (from.getSymbol() === to.getSymbol()) {
      const [part, row] = [from, to].map((it) => (it as ts.TypeReference).typeArguments?.[0]);
      if (part && row) pass(row, part, depth + 1);
    }
    for (const target of to.getProperties().filter((it) => it.declarations?.some(isOwn))) {
      for (const source of properties(from, target.name)) {
        for (const each of declarations([target])) {
          sources.set(each, new Set([...(sources.get(each) ?? []), ...declarations([source])]));
        }
        pass(checker.getTypeOfSymbol(source), checker.getTypeOfSymbol(target), depth + 1);
      }
    }
  };
  const visit = (node: ts.Node) => {
    if (ts.isPropertyAccessExpression(node)) markRead(node.expression, node.name.text);
    if (ts.isElementAccessExpression(node)) {
      for (const key of variants(checker.getTypeAtLocation(node.argumentExpression))) {
        if (key.isStringLiteral()) markRead(node.expression, key.value);
      }
    }
    if (
      ts.isBindingElement(node) &&
      ts.isObjectBindingPattern(node.parent) &&
      !node.dotDotDotToken
    ) {
      markRead(node.parent, (node.propertyName ?? node.name).getText());
    }
    for (const value of passedBy(node)) {
      const as = checker.getContextualType(value);
      if (as) pass(checker.getTypeAtLocation(value), as, 0);
    }
    ts.forEachChild(node, visit);
  };
  files.forEach(visit);
  // A set also iterates over what is added meanwhile.
  for (const each of read) sources.get(each)?.forEach((source) => read.add(source));
  return new Set([...read].flatMap((each) => nameOf(each) ?? []));
}

const without = (all: Set<string>, some: Set<string>) =>
  new Set([...all].filter((it) => !some.has(it)));
const unread = without(responseFields(readJson(DOCUMENT) as Document), readFields());
const omissions = Object.entries(readJson(OMISSIONS) as Record<string, string>);
const omitted = new Set(omissions.filter(([, reason]) => reason.trim()).map(([field]) => field));
const problems = [
  ...[...without(unread, omitted)].map(
    (it) => `${it}: show it, or give the reason in ${OMISSIONS}`,
  ),
  ...[...without(omitted, unread)].map(
    (it) => `${it}: is read or gone; remove it from ${OMISSIONS}`,
  ),
];
for (const problem of problems.sort()) console.error(problem);
process.exitCode = problems.length > 0 ? 1 : 0;
