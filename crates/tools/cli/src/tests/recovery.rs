//! `strom cluster recover` against a scripted controller.

use std::cell::RefCell;
use std::future::ready;
use std::path::PathBuf;
use std::rc::Rc;

use strom_proto::v1;
use strom_proto::v1::partition_risk::Kind;
use tonic::{Response, Status};

use super::{CommandResult, parse_words, run_with};
use crate::{ControllerConnection, ControllerLocationArgs, ExitCode, LocalNode, LocalNodeExaminer, Output};

type PlanReply = Result<Option<v1::RecoveryPlan>, Status>;

#[derive(Clone)]
struct ScriptedController {
    replies: Vec<PlanReply>,
    requests: Rc<RefCell<Vec<v1::RecoverRequest>>>,
}

impl LocalNodeExaminer for ScriptedController {
    fn examine(&self, _: &[PathBuf]) -> LocalNode {
        LocalNode::default()
    }

    fn controller(&self, _: &ControllerLocationArgs) -> Result<ControllerConnection, String> {
        let script = self.clone();
        Ok(ControllerConnection {
            address: "controller-0:9190".to_owned(),
            recover: Box::new(move |request| {
                let reply = script.replies[script.requests.borrow().len()].clone();
                script.requests.borrow_mut().push(request);
                Box::pin(ready(reply.map(|plan| Response::new(v1::RecoverReply { plan }))))
            }),
        })
    }
}

/// A person types `input`. A call without a reply panics.
async fn recover(
    options: &str,
    input: &str,
    replies: Vec<PlanReply>,
) -> (CommandResult, Vec<v1::RecoverRequest>) {
    let controller = ScriptedController {
        replies,
        requests: Rc::default(),
    };
    let verb = parse_words(format!("cluster recover {options}").trim()).unwrap();
    let result = run_with(verb, input, Some(&controller), Output::attended).await;
    (result, controller.requests.take())
}

fn plan() -> v1::RecoveryPlan {
    let risk = |topic: &str, partition, kind: Kind, broker_id| v1::PartitionRisk {
        topic: topic.to_owned(),
        partition,
        kind: kind.into(),
        broker_id,
        end_offset: 5,
    };
    let mut risks =
        Vec::from([0, 1, 2, 7].map(|partition| risk("orders", partition, Kind::Unconfirmed, Some(0))));
    risks.push(risk("orders", 8, Kind::Offline, Some(0)));
    risks.push(risk("visits", 0, Kind::Offline, None));
    risks.push(risk("visits", 1, Kind::Unconfirmed, Some(0)));
    v1::RecoveryPlan {
        source: "broker 0".to_owned(),
        index: 42,
        topics: 2,
        partitions: 11,
        controllers: vec![0],
        brokers: vec![0],
        lost_brokers: vec![1, 2],
        risks,
        recreated_topics: vec!["visits".to_owned()],
        lacks_metadata: true,
        backup_error: "access denied".to_owned(),
    }
}

#[tokio::test]
async fn the_plan_names_everything_that_may_be_lost() {
    let (result, _) = recover("--dry-run --yes", "", vec![Ok(Some(plan()))]).await;
    for text in [
        "broker 0, up to entry 42\n",
        "new quorum: 0\n",
        "disks are lost: 1,2\n",
        "that no survivor has seen are lost",
        "has no copy of it",
        "cannot be read: access denied\n",
        "from their logs: visits.",
        "no replica has survived:\n- visits: 0\n1 partition will stay offline",
        "--accept-loss elects the best one:\n- orders: 8\n5 partitions may lack",
        "- orders: 0-2, 7\n- visits: 1",
    ] {
        assert!(result.out.contains(text), "{text}: {}", result.out);
    }
}

#[tokio::test]
async fn only_a_confirmed_plan_is_carried_out() {
    let (declined, _) = recover("", "n\n", vec![Ok(Some(plan()))]).await;
    assert_eq!(declined.code, ExitCode::Failed);
    let (result, requests) = recover("--lost 1,2 --accept-loss", "y\n", vec![Ok(Some(plan())); 2]).await;
    let request = |confirmed| v1::RecoverRequest {
        lost_brokers: vec![1, 2],
        accept_loss: true,
        confirmed,
    };
    assert_eq!(requests, [request(None), request(Some(plan()))]);
    for step in [
        "cluster health",
        "second cluster",
        "quorum add",
        "--unclean",
        "safe-mode off",
    ] {
        assert!(result.out.contains(step), "{step}: {}", result.out);
    }
}

#[tokio::test]
async fn programs_get_one_document() {
    let (result, _) = recover("--yes -o json", "", vec![Ok(Some(plan())); 2]).await;
    let report: serde_json::Value = result.out.parse().unwrap();
    assert_eq!(report["recovered"], serde_json::json!(true));
    assert_eq!(report["plan"]["risks"][5]["kind"], "no_log");
}

#[tokio::test]
async fn a_working_quorum_is_no_error() {
    let (result, _) = recover("", "", vec![Ok(None)]).await;
    assert_eq!(result.code, ExitCode::Ok);
    assert!(result.out.contains("nothing to recover"), "{}", result.out);
}

#[tokio::test]
async fn errors_name_the_next_step() {
    for (replies, text) in [
        (
            vec![Err(Status::permission_denied("wrong role"))],
            "only a controller's certificate",
        ),
        (vec![Err(Status::unavailable("refused"))], "start the controller"),
        (
            vec![Err(Status::unavailable("Recovery does not run here"))],
            "0.4 or older",
        ),
        (
            vec![Ok(Some(plan())), Err(Status::unavailable("closed"))],
            "run the command again",
        ),
    ] {
        let (result, _) = recover("--yes", "", replies).await;
        assert_eq!(result.code, ExitCode::Failed);
        assert!(result.err.contains(text), "{text}: {}", result.err);
    }
    let (result, _) = recover("-b gateway:9092", "", Vec::new()).await;
    assert_eq!(result.code, ExitCode::Usage);
    assert!(result.err.contains("kubectl exec"), "{}", result.err);
}
