//! Lists containers even if the engine reports a state that bollard doesn't know: bollard would reject the whole list.

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::ContainerSummary;
use bollard::query_parameters::ListContainersOptionsBuilder;
use serde_json::Value;

use super::labels;

/// All containers with this label, running or not.
pub(super) async fn list_containers(docker: &Docker, label: &str) -> Result<Vec<ContainerSummary>, Error> {
    let which = ListContainersOptionsBuilder::new()
        .all(true)
        .filters(&labels::label_filter(label))
        .build();
    match docker.list_containers(Some(which)).await {
        Err(Error::JsonDataError {
            message,
            contents,
            column,
        }) => parse_container_list(&contents).ok_or(Error::JsonDataError {
            message,
            contents,
            column,
        }),
        listed => listed,
    }
}

fn parse_container_list(contents: &str) -> Option<Vec<ContainerSummary>> {
    let containers: Vec<Value> = serde_json::from_str(contents).ok()?;
    containers.into_iter().map(parse_container).collect()
}

/// Parses one container, whatever its state is. An unknown state becomes None.
fn parse_container(mut container: Value) -> Option<ContainerSummary> {
    if let Ok(summary) = serde_json::from_value(container.clone()) {
        return Some(summary);
    }

    *container.get_mut("State")? = Value::Null;
    serde_json::from_value(container).ok()
}

#[cfg(test)]
mod tests {
    use bollard::models::ContainerSummaryStateEnum as State;

    use super::*;

    #[test]
    fn unknown_state_does_not_fail_listing() {
        let listed =
            r#"[{"Id": "a", "State": "running"}, {"Id": "b", "State": "stopped"}, {"Id": "c", "State": "napping"}]"#;
        assert!(
            serde_json::from_str::<Vec<ContainerSummary>>(listed).is_err(),
            "bollard now parses this: remove this module"
        );
        let read = parse_container_list(listed).unwrap();
        let states: Vec<_> = read.iter().map(|container| container.state).collect();
        assert_eq!(states, [Some(State::RUNNING), Some(State::STOPPED), None]);
        assert_eq!(super::parse_container_list("{}"), None);
    }
}
