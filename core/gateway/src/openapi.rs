//! Generates the gateway's OpenAPI document (GW-10) from its descriptors and routes.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::routes::ROUTES;
use crate::{Method, find};

/// The name of the error schema.
const ERROR_SCHEMA: &str = "Error";

/// Renders the OpenAPI document for this API `version`, as JSON.
pub fn document(version: &str) -> String {
    let mut paths = Map::new();
    let mut operations = BTreeSet::new();
    let mut schemas = Schemas::default();
    for route in ROUTES {
        let Some(method) = find(route.path) else { continue };
        let service = route.service.rsplit('.').next().unwrap_or_default();
        let mut id = format!("{service}_{}", route.rpc);
        // Some RPCs have two paths, but operation IDs must be unique, so add a suffix.
        while !operations.insert(id.clone()) {
            id.push('2');
        }
        paths.insert(route.path.to_owned(), json!({ "post": operation(id, service, method) }));
        schemas.add(&method.input);
        schemas.add(&method.output);
    }
    let document = json!({
        "openapi": "3.0.3",
        "info": {
            "title": "etcd",
            "description": "etcd's v3 API as JSON. 64-bit integers are strings, bytes are base64, \
                            and fields with default values are omitted from responses. Streaming \
                            requests and responses are sequences of objects.",
            "version": version,
        },
        "paths": paths,
        "security": [{}, { "token": [] }],
        "components": {
            "securitySchemes": {
                "token": { "type": "apiKey", "in": "header", "name": "Authorization" },
            },
            "schemas": schemas.finish(),
        },
    });
    document.to_string()
}

fn operation(id: String, tag: &str, method: &Method) -> Value {
    let content = |schema: Value| json!({ "application/json": { "schema": schema } });
    let result = match method.server_streams() {
        false => schema_ref(method.output.full_name()),
        true => json!({
            "type": "object",
            "properties": {
                "result": schema_ref(method.output.full_name()),
                "error": schema_ref(ERROR_SCHEMA),
            },
        }),
    };
    let (request, response) = match (method.client_streams(), method.server_streams()) {
        (true, _) => ("Any number of these objects.", "Any number of these objects, one per line."),
        (false, true) => ("The request.", "Any number of these objects, one per line."),
        (false, false) => ("The request.", "The response."),
    };
    json!({
        "operationId": id,
        "tags": [tag],
        "requestBody": {
            "description": request,
            "required": true,
            "content": content(schema_ref(method.input.full_name())),
        },
        "responses": {
            "200": { "description": response, "content": content(result) },
            "default": { "description": "An error.", "content": content(schema_ref(ERROR_SCHEMA)) },
        },
    })
}

fn schema_ref(schema: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{schema}") })
}

/// The messages and enums that the document uses.
#[derive(Default)]
struct Schemas {
    by_name: BTreeMap<String, Value>,
}

impl Schemas {
    /// Adds `message`, and all messages and enums that it contains.
    fn add(&mut self, message: &MessageDescriptor) {
        if self.by_name.contains_key(message.full_name()) {
            return;
        }
        // Insert a placeholder before visiting the fields, so that recursive messages do not cause
        // infinite recursion.
        self.by_name.insert(message.full_name().to_owned(), Value::Null);
        let mut properties = Map::new();
        for field in message.fields() {
            properties.insert(field.name().to_owned(), self.field_schema(&field));
        }
        let schema = json!({ "type": "object", "properties": properties });
        self.by_name.insert(message.full_name().to_owned(), schema);
    }

    fn field_schema(&mut self, field: &FieldDescriptor) -> Value {
        let item_schema = self.kind_schema(&field.kind());
        match field.is_list() {
            true => json!({ "type": "array", "items": item_schema }),
            false => item_schema,
        }
    }

    fn kind_schema(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Message(message) => {
                self.add(message);
                schema_ref(message.full_name())
            }
            Kind::Enum(descriptor) => {
                self.add_enum(descriptor);
                schema_ref(descriptor.full_name())
            }
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "format": "byte" }),
            Kind::Double => json!({ "type": "number", "format": "double" }),
            Kind::Float => json!({ "type": "number", "format": "float" }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                json!({ "type": "integer", "format": "int32" })
            }
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "format": "int64" }),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({ "type": "string", "format": "int64" })
            }
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "format": "uint64" }),
        }
    }

    fn add_enum(&mut self, descriptor: &EnumDescriptor) {
        let names: Vec<_> = descriptor.values().map(|value| value.name().to_owned()).collect();
        let schema = json!({
            "type": "string",
            "enum": names,
            "default": descriptor.default_value().name(),
        });
        self.by_name.insert(descriptor.full_name().to_owned(), schema);
    }

    fn finish(mut self) -> BTreeMap<String, Value> {
        let error = json!({
            "type": "object",
            "properties": {
                "code": { "type": "integer", "format": "int32" },
                "message": { "type": "string" },
            },
        });
        self.by_name.insert(ERROR_SCHEMA.to_owned(), error);
        self.by_name
    }
}
