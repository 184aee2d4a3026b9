use super::*;
use crate::template::parameters::bind;
use crate::template::source::Source;

/// Returns the value of an expression, or the message that a client would get.
fn evaluate(expression: &str) -> std::result::Result<Value, String> {
    let source = Source::parse(&format!(
        "Transform: AWS::LanguageExtensions
Parameters:
  List: {{Type: CommaDelimitedList, Default: 'a, b'}}
  Secret: {{Type: String, NoEcho: true, Default: swordfish}}
  Stage: {{Type: 'AWS::SSM::Parameter::Value<String>', Default: /stage}}
Mappings: {{M: {{eu-west-1: {{K: [1]}}}}}}
Conditions:
  Never: !Not [!Condition Always]
  Always: !Or [!Equals [1, '1'], !Equals [a, b]]
  Undecided: !Equals [!Ref Stage, live]
Resources:
  Old: {{Type: T}}
  New: {{Type: T}}
  Queue: {{Type: AWS::SQS::Queue}}
  Custom: {{Type: Custom::Lookup}}
  Bucket: {{Type: AWS::S3::Bucket, Properties: {{BucketName: !Sub 'in-${{AWS::Region}}'}}}}
Outputs: {{O: {{Value: {expression}}}}}"
    ))
    .unwrap();
    let arguments = &bind(&source.parameters, &BTreeMap::new()).unwrap();
    let (account, region) = ("111122223333".parse().unwrap(), "eu-west-1".parse().unwrap());
    let inputs = Inputs {
        arguments,
        place: &Place::new(account, region, "s", "1"),
        exports: &Exports::from([("e".to_owned(), "exported".to_owned())]),
        find_output: &|name| {
            Ok(format!("{} {} {}", name.stack.account, name.stack.region, name.output))
        },
        secrets: &Secrets::new(arguments, &[].into()),
    };
    let result = source.expand(inputs).and_then(|template| {
        let mut evaluator = Evaluator::new(&template, inputs)?;
        evaluator.define("Old", Some([(REF, "id".into()), ("Arn", "arn".into())].into()));
        evaluator.define("New", Some([(REF, UNKNOWN.into())].into()));
        for skipped in ["Queue", "Custom", "Bucket"] {
            evaluator.define(skipped, None);
        }
        evaluator.evaluate(&template.outputs["O"].value)
    });
    result.map_err(|error| inputs.secrets.redact(&error.to_string()))
}

fn assert_values<const N: usize>(cases: [(&str, Value); N]) {
    for (expression, expected) in cases {
        assert_eq!(evaluate(expression), Ok(expected), "{expression}");
    }
}

#[test]
fn functions_have_their_documented_results() {
    assert_values([
        ("!Join ['-', !Ref List]", json!("a-b")),
        ("!Select ['1', !Split [',', 'a,,c']]", json!("")),
        ("!Sub '${Old}/${Old.Arn}/${AWS::AccountId}/${!x}'", json!("id/arn/111122223333/${x}")),
        ("!Sub ['${Old}', {Old: '${AWS::Region}'}]", json!("${AWS::Region}")),
        ("!FindInMap [M, !Ref 'AWS::Region', K]", json!([1])),
        ("[!If [Never, a, !Ref 'AWS::NoValue'], !If [Always, b, c]]", json!(["b"])),
        ("!ImportValue e", json!("exported")),
        ("!Base64 hello", json!("aGVsbG8=")),
        ("!Select [1, !GetAZs '']", json!("eu-west-1b")),
        ("!Cidr [10.0.0.0/16, 2, 8]", json!(["10.0.0.0/24", "10.0.1.0/24"])),
        ("!Select [5, !Split [':', !Sub 'a${New}']]", json!(UNKNOWN)),
        ("!GetStackOutput {StackName: s, OutputName: O}", json!("111122223333 eu-west-1 O")),
        (
            "!GetStackOutput {StackName: s, OutputName: O, Region: us-east-1, \
             RoleArn: 'arn:aws:iam::444455556666:role/r'}",
            json!("444455556666 us-east-1 O"),
        ),
    ]);
}

#[test]
fn language_extensions_have_their_documented_results() {
    assert_values([
        ("!Length [a, !Ref New, !Ref 'AWS::NoValue']", json!(2)),
        ("{Fn::Length: !Ref List}", json!(2)),
        ("!ToJsonString {A: [!Ref Old, 1]}", json!(r#"{"A":["id",1]}"#)),
        ("!ToJsonString [!Ref New]", json!("[\"\0\"]")),
        ("!FindInMap [M, other, K, {DefaultValue: d}]", json!("d")),
        ("!FindInMap [M, eu-west-1, K, {DefaultValue: d}]", json!([1])),
        ("[!FindInMap [M, other, K, {DefaultValue: !Ref 'AWS::NoValue'}]]", json!([])),
        (
            "{'Fn::ForEach::A': [X, !Ref List, {'Fn::ForEach::B': [Y, [1.1], \
             {'${X}&{Y}': [!Ref X, !Sub '${Y}-${Old}', '${X}']}]}]}",
            json!({"a11": ["a", "1.1-id", "${X}"], "b11": ["b", "1.1-id", "${X}"]}),
        ),
        (
            "{'Fn::ForEach::A': [X, [ld], {A: {Ref: !Sub 'O${X}'}, \
             B: !GetAtt [!Sub 'O${X}', Arn]}]}",
            json!({"A": "id", "B": "arn"}),
        ),
        ("{'Fn::ForEach::A': [X, ['${Secret}'], {A: !Sub '${X}'}]}", json!({"A": "${Secret}"})),
    ]);
}

#[test]
fn missing_values_stay_visible_in_what_is_made_of_them() {
    assert_values([
        ("!Sub '${Queue.Arn}/${New}'", json!("{{resolve:resource:Queue}}/\0")),
        ("!Select [0, !Split [':', !GetAtt Custom.Arn]]", json!("{{resolve:value:Custom}}")),
        ("!Select [0, !Split [':', !GetAtt Queue.Arn]]", json!("{{resolve:value:Queue}}")),
        ("!ImportValue {Fn::Sub: 'arn:aws:s3:${Queue}'}", json!("{{resolve:value:Queue}}")),
        ("!GetAtt Queue.KmsKeyArn", json!("{{resolve:value:Queue}}")),
        ("!If [Undecided, a, b]", json!("{{resolve:value:Stage}}")),
        ("!Select [0, [a, !Ref Queue]]", json!("a")),
        ("!GetAtt Bucket.Arn", json!("arn:aws:s3:::in-eu-west-1")),
    ]);
}

#[test]
fn wrong_and_explosive_expressions_are_refused() {
    let nested = |open: &str, close: &str| open.repeat(10) + "xxxxxxxx" + &close.repeat(10);
    for (expression, expected) in [
        ("!GetAtt Old.Size", "Old has no attribute Size"),
        ("!Select [2, !Ref List]", "no item with this index"),
        ("!ImportValue other", "No export named other found"),
        ("!Sub '${List}'", "Expected a string"),
        ("!GetStackOutput {StackName: s}", "missing field `OutputName`"),
        ("!GetStackOutput {StackName: !Ref New, OutputName: O}", "can't depend on a resource"),
        ("{'Fn::ForEach::A': [X, [a, a], {'${X}': 1}]}", "The key a appears twice"),
        ("{'Fn::ForEach::A': [X, [!Ref Secret], {'${X}': 1}]}", "can't depend on a NoEcho"),
        (&nested("!Sub ['${a}${a}${a}${a}${a}${a}${a}${a}', {a: ", "}]"), "expands to more"),
        (&nested("!Join [xxxxxxxxxxxxxxxx, !Split [x, ", "]]"), "expands to more"),
        (
            &("{'Fn::ForEach::A': [X, [a, b, c, d, e, f], ".repeat(10) + "{}" + &"]}".repeat(10)),
            "expands to more",
        ),
    ] {
        let error = evaluate(expression).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn what_is_made_of_a_secret_is_secret() {
    for name in ["!Ref Secret", "{Fn::Base64: !Ref Secret}", "!Select [1, !Split [w, !Ref Secret]]"]
    {
        let error = evaluate(&format!("{{Fn::ImportValue: {name}}}")).unwrap_err();
        assert!(error.contains(" named **** found."), "{error}");
    }
}
